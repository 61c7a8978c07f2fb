// Suggests targets in the form of a replay, and follows the progress of replays while they run.

import { banner, request, sleep } from "./console.js";

const POLL_MS = 500;
const TYPING_PAUSE_MS = 200;

const form = document.getElementById("choices");
form?.addEventListener("input", () => (document.getElementById("outdated").hidden = false));
for (const event of ["focus", "input"]) form?.elements.target.addEventListener(event, suggestTargets);

// A preview from the browser's history may have started its replay already, and its page cannot know that.
window.addEventListener("pageshow", ({ persisted }) => {
  const start = document.querySelector("#preview button");
  if (!start || !(persisted || performance.getEntriesByType("navigation")[0]?.type === "back_forward")) return;
  start.replaceWith(document.getElementById("revisited").content);
});

async function suggestTargets({ target: input }) {
  const filter = input.value;
  await sleep(TYPING_PAUSE_MS);
  if (filter !== input.value) return;
  // The name can be typed without suggestions, and the preview reports what is wrong.
  const response = await request(`/replay/targets?${new URLSearchParams({ filter })}`).catch(() => null);
  const names = (await response?.text())?.split("\n") ?? [];
  input.list.replaceChildren(...names.map((name) => new Option(name)));
}

async function refresh() {
  const url = new URL(location);
  url.searchParams.set("fragment", "on");
  const template = document.createElement("template");
  // `request` would leave for the login page after a restart.
  const response = await fetch(url).catch(() => new Response("The console cannot be reached.", { status: 503 }));
  if (!response.ok) throw Object.assign(new Error(await response.text()), { status: response.status });
  template.innerHTML = await response.text();
  // A click is lost if its element is replaced while the button is down.
  if (document.querySelector("#replay :active")) return;
  const [shown, fresh] = [document, template.content].map((root) => root.getElementById("replay"));
  if (shown.dataset.state !== fresh.dataset.state) return shown.replaceWith(fresh);
  const links = () => [...shown.querySelectorAll("#live a")];
  const focused = links().indexOf(document.activeElement);
  shown.querySelector("#live").replaceWith(fresh.querySelector("#live"));
  links()[focused]?.focus({ preventScroll: true });
}

// The last figures stay after a failure: if the console has restarted, nothing else tells how far a replay came.
async function follow() {
  const problem = banner("warning", "");
  while (document.querySelector("#replay[data-active]")) {
    await sleep(POLL_MS);
    try {
      await refresh();
      problem.remove();
    } catch (error) {
      problem.textContent = `${error.message} These are the last known figures.`;
      document.querySelector("main").prepend(problem);
      if (error.status < 500) return;
    }
  }
}
follow();
