// Warns when a key or value would not use the topic's schema, and inserts samples.

import { banner, request } from "./console.js";

const form = document.getElementById("produce");
const field = (name) => form.elements[name].value;

function needsWarning({ part, subject, id }) {
  const format = field(`${part}_format`);
  if (format === "null" || (part === "key" && format === "text" && !field(part))) return false;
  if (format === "subject") return field(`${part}_subject`).trim() !== subject;
  return format !== "id" || !id.split(" ").includes(field(`${part}_id`));
}

function warn() {
  const warnings = [...form.querySelectorAll("[data-subject]")];
  for (const warning of warnings) warning.hidden = !needsWarning(warning.dataset);
  const texts = warnings.filter((warning) => !warning.hidden).map((warning) => warning.textContent);
  form.dataset.confirm = texts.length ? [...texts, "Send it anyway?"].join("\n\n") : "";
}
form.addEventListener("input", warn);
window.addEventListener("pageshow", warn);
warn();

const problem = banner("error", "");

async function insertSample({ target: button }) {
  const part = button.dataset.sample;
  const area = form.elements[part];
  if (area.value && area.value !== area.defaultValue && !confirm(`Replace the ${part} with a sample?`)) return;
  const fields = [...new FormData(form)].filter(([name]) => name.startsWith(`${part}_`));
  problem.remove();
  try {
    const response = await request(`/produce/sample?${new URLSearchParams([["part", part], ...fields])}`);
    area.value = area.defaultValue = await response.text();
  } catch (error) {
    problem.textContent = error.message;
    area.before(problem);
  }
}
for (const button of form.querySelectorAll("[data-sample]")) button.addEventListener("click", insertSample);
