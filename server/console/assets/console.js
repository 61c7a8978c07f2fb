// Forms, dialogs and refreshing. HTML comes only from the server's templates; all other text is set as text.

const POLL_MS = 2000;

export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

const login = document.getElementById("login");
let nextLogin;

// Asks for the password above the page, so that nothing typed is lost. Only a login closes the dialog.
function logInAgain() {
  return (nextLogin ??= new Promise((resolve) => {
    login.returnValue = "";
    login.onclose = () => {
      if (!login.returnValue) return login.showModal();
      login.querySelector("form").reset();
      nextLogin = null;
      resolve();
    };
    login.showModal();
  }));
}

// Makes a GET request, or a POST if there are fields. Throws an error whose message is meant for the user.
export async function request(url, fields, signal) {
  const headers = { "Corelane-User": login?.dataset.user ?? "" };
  const options = fields ? { method: "POST", body: new URLSearchParams(fields), headers, signal } : { signal };
  const response = await fetch(url, options).catch(() => {
    throw new Error("The console cannot be reached.");
  });
  if (response.status === 401 && login) {
    await logInAgain();
    if (!fields) return request(url, fields, signal);
    // Much time may have passed, so the user decides whether a change is still wanted.
    throw Object.assign(new Error("Your session had ended. You are logged in now, so try again."), { status: 401 });
  }
  if (!response.ok) throw Object.assign(new Error(await response.text()), { status: response.status });
  return response;
}

// `kind` is "error", "warning" or "notice".
export function banner(kind, text) {
  const role = kind === "error" ? "alert" : "status";
  return Object.assign(document.createElement("p"), { className: kind, textContent: text, role });
}

let outcome;

// Shows the outcome of a form without leaving the page, so that nothing typed is lost.
function report(form, kind, text) {
  outcome = banner(kind, text);
  if (form.matches(".stack")) form.lastElementChild.before(outcome);
  else document.querySelector("main").prepend(outcome);
  outcome.scrollIntoView({ block: "nearest" });
}

async function post(form, fields) {
  if (form.ariaBusy || (form.dataset.confirm && !confirm(form.dataset.confirm))) return;
  form.ariaBusy = "true";
  outcome?.remove();
  try {
    const response = await request(form.action, fields);
    const target = response.headers.get("Location");
    if (login?.contains(form)) login.close("done");
    else if (target) return location.assign(target);
    else report(form, "notice", await response.text());
  } catch (error) {
    report(form, "error", error.message);
  }
  form.ariaBusy = null;
}

// A time such as -15m is fixed here, so that each step of a search, and its replay, have the same range.
function absoluteTime(text) {
  const [, count, unit] = text.trim().match(/^-(\d{1,6}) ?(s|m|min|h|d)$/) ?? [];
  if (!unit) return text;
  const seconds = count * { s: 1, m: 60, min: 60, h: 3600, d: 86400 }[unit];
  return new Date(Math.max(0, Date.now() - seconds * 1000)).toISOString().slice(0, 19).replace("T", " ");
}

document.addEventListener("submit", (event) => {
  event.preventDefault();
  const form = event.target;
  const fields = new FormData(form, event.submitter);
  if (form.method === "post") return post(form, fields);
  // Unlike the browser, keep the query of the form's action.
  const url = new URL(form.action);
  url.searchParams.delete("page");
  for (const [name, value] of fields) {
    if (value) url.searchParams.set(name, name.endsWith("time") ? absoluteTime(value) : value);
    else url.searchParams.delete(name);
  }
  location.assign(url);
});

// data-open names a dialog, and data-action the URL of its form. The button's other data attributes fill its fields.
document.addEventListener("click", ({ target }) => {
  if (target.matches("[data-close]")) {
    target.form.reset();
    target.closest("dialog").close();
  }
  if (!target.matches("[data-open]")) return;
  const { open, action, ...values } = target.dataset;
  const dialog = document.getElementById(open);
  const form = dialog.querySelector("form");
  outcome?.remove();
  // A long text outlasts Escape. Only Cancel discards it.
  if (!form.querySelector("textarea")) form.reset();
  if (action) form.action = action;
  for (const [name, value] of Object.entries(values)) form.elements[name].value = value;
  dialog.showModal();
});

// data-when="field a b" shows an input only while the field has the value a or b.
function showRelevantInputs() {
  for (const input of document.querySelectorAll("[data-when]")) {
    const [field, ...values] = input.dataset.when.split(" ");
    input.hidden = input.disabled = !values.includes(input.form.elements[field].value);
  }
}
showRelevantInputs();

window.addEventListener("pageshow", () => {
  showRelevantInputs();
  for (const form of document.forms) form.ariaBusy = null;
});

document.addEventListener("input", ({ target }) => {
  showRelevantInputs();
  // A preview must not be applied once it no longer matches its form.
  for (const preview of document.querySelectorAll("[data-preview-of]")) {
    if (preview.dataset.previewOf === target.form?.id) preview.inert = true;
  }
  if (target.dataset.filter) filterRows(document.getElementById(target.dataset.filter), target.value);
});

// data-filter names an element with tables. A row stays if its first cell has the text, and its section unfolds.
function filterRows(element, text) {
  for (const row of element.querySelectorAll("tbody tr")) {
    row.hidden = !row.cells[0].textContent.toLowerCase().includes(text.trim().toLowerCase());
  }
  for (const section of element.querySelectorAll("details")) {
    section.open = Boolean(section.querySelector("tbody tr:not([hidden])"));
  }
}

// A refresh would drop the selected text, or the form that waits for its response.
function isInUse(element) {
  const selection = getSelection();
  return (!selection.isCollapsed && element.contains(selection.anchorNode)) || element.querySelector("form[aria-busy]");
}

// data-poll names the URL of an element's content, and data-poll-ms the pause between two requests. An element with
// data-fresh has come with its content, so it begins with the pause.
async function poll(element) {
  const pause = () => sleep(Number(element.dataset.pollMs ?? POLL_MS));
  if ("fresh" in element.dataset) await pause();
  for (let shown; ; await pause()) {
    if (document.hidden) continue;
    try {
      const html = await (await request(element.dataset.poll)).text();
      if (html === shown || isInUse(element)) continue;
      const unfolded = [...element.querySelectorAll("details[open]")].map((details) => details.id);
      const focused = document.activeElement.id;
      element.innerHTML = shown = html;
      for (const details of element.querySelectorAll("details")) details.open = unfolded.includes(details.id);
      if (focused) document.getElementById(focused)?.focus({ preventScroll: true });
    } catch (error) {
      shown = undefined;
      element.replaceChildren(banner("warning", error.message));
      if (error.status < 500) return;
    }
  }
}
document.querySelectorAll("[data-poll]").forEach(poll);
