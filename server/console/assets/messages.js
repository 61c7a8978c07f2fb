// Fills the message list. Each step returns rows and a cursor, and the next step continues at that cursor.

import { banner, request, sleep } from "./console.js";

const PAGE_ROWS = 50;
const TAIL_STEP_ROWS = 500;
const TAIL_PAUSE_MS = 400;
const ROWS_MAX = 2000;
const WARNINGS_MAX = 20;
const RETRIES_MAX = 3;
const RETRY_PAUSE_MS = 1000;

const element = (id) => document.getElementById(id);
const count = (number) => number.toLocaleString("en-US");
const [rows, problems] = [element("rows"), element("problems")];
const listed = () => [...rows.querySelectorAll("[data-record]")];
const query = new URLSearchParams(location.search);
const isLive = query.get("from") === "live";
const fields = (...names) => Object.fromEntries([...query].filter(([name, value]) => value && names.includes(name)));
const isSearch = ["search", "where", "end_time"].some((name) => query.get(name));

const scan = { cursor: "", found: 0, scanned: 0, remaining: null };
const warnings = new Set();
let running = null;

function describe() {
  if (scan.remaining === null) return running ? "Reading…" : "Stopped";
  const total = scan.scanned + scan.remaining;
  const [one, many] = isSearch ? ["match", "matches"] : ["record", "records"];
  const parts = [`${count(scan.found)} ${scan.found === 1 ? one : many}`];
  if (isLive) {
    parts.unshift(running ? "Live" : "Stopped");
    if (scan.remaining > 0) parts.push(`${count(scan.remaining)} behind`);
  } else {
    const percent = total ? Math.floor((100 * scan.scanned) / total) : 100;
    if (isSearch) parts.push(`searched ${count(scan.scanned)} of ${count(total)} offsets (${percent} %)`);
    else if (scan.remaining > 0) parts.push(`up to ${count(scan.remaining)} more`);
    if (scan.remaining === 0) parts.push("end reached");
  }
  if (scan.found > ROWS_MAX) parts.push(`the list keeps the last ${count(ROWS_MAX)}`);
  return parts.join(" · ");
}

function showState() {
  const canContinue = !running && (isLive || scan.remaining !== 0);
  element("status").textContent = describe();
  element("progress").hidden = isLive || !isSearch;
  element("progress").value = scan.remaining === 0 ? 1 : scan.scanned / (scan.scanned + scan.remaining || 1);
  element("stop").hidden = !running;
  element("continue").hidden = !canContinue;
  element("more").hidden = !canContinue || isLive || scan.found === 0;
  for (const button of document.querySelectorAll("[data-export]")) button.disabled = scan.found === 0;
}

function showError(error) {
  problems.querySelector(".error")?.remove();
  if (error) problems.append(banner("error", error.message));
}

const detailOf = (row) => (row.nextElementSibling?.matches(".detail") ? row.nextElementSibling : null);

function accept(step) {
  const template = Object.assign(document.createElement("template"), { innerHTML: step.rows });
  const added = [...template.content.children];
  if (isLive) rows.prepend(...added.reverse());
  else rows.append(...added);
  for (const row of isLive ? listed().slice(ROWS_MAX) : listed().slice(0, -ROWS_MAX)) {
    detailOf(row)?.remove();
    row.remove();
  }
  scan.cursor = step.cursor;
  scan.remaining = step.remaining;
  scan.scanned += step.scanned;
  scan.found += added.length;
  for (const warning of step.warnings) {
    if (warnings.has(warning) || warnings.size === WARNINGS_MAX) continue;
    warnings.add(warning);
    problems.append(banner("warning", warning));
  }
}

// A step changes nothing on the server, so it can be repeated, for example while a leader moves.
async function nextStep(limit, signal) {
  for (let retries = 0; ; retries++) {
    try {
      return await (await request(`/messages/step${location.search}`, { cursor: scan.cursor, limit }, signal)).json();
    } catch (error) {
      if (signal.aborted || error.status < 500 || retries === RETRIES_MAX) throw error;
      await sleep(RETRY_PAUSE_MS);
    }
  }
}

async function run() {
  if (running) return;
  running = new AbortController();
  const wanted = scan.found + PAGE_ROWS;
  showError(null);
  showState();
  try {
    do {
      accept(await nextStep(isLive ? TAIL_STEP_ROWS : wanted - scan.found, running.signal));
      showState();
      if (isLive && scan.remaining === 0) await sleep(TAIL_PAUSE_MS);
    } while (isLive || (scan.remaining > 0 && scan.found < wanted));
  } catch (error) {
    if (!running.signal.aborted) showError(error);
  }
  running = null;
  showState();
}

function scrollToMatch(box) {
  const mark = box.querySelector("mark");
  if (mark) box.scrollTop = mark.getBoundingClientRect().top - box.getBoundingClientRect().top - box.clientHeight / 2;
}

async function toggleDetail(row) {
  if (detailOf(row)) return detailOf(row).remove();
  const detail = Object.assign(rows.insertRow(row.sectionRowIndex + 1), { className: "detail" });
  const cell = Object.assign(detail.insertCell(), { colSpan: row.cells.length });
  try {
    const more = new URLSearchParams({ ...fields("search", "where"), inline: 1 });
    cell.innerHTML = await (await request(`${row.querySelector("a").href}&${more}`)).text();
    cell.querySelectorAll("pre").forEach(scrollToMatch);
  } catch (error) {
    cell.append(banner("error", error.message));
  }
}

async function download(format) {
  const topic = query.get("topic");
  const records = listed().map((row) => row.dataset.record).join("\n");
  const form = { ...fields("key_decoder", "value_decoder"), topic, format, records };
  const href = URL.createObjectURL(await (await request("/messages/export", form)).blob());
  Object.assign(document.createElement("a"), { href, download: `${topic}.${format}` }).click();
  URL.revokeObjectURL(href);
}

rows.addEventListener("click", (event) => {
  const row = event.target.closest("[data-record]");
  if (!row || event.ctrlKey || event.metaKey || !getSelection().isCollapsed) return;
  event.preventDefault();
  toggleDetail(row);
});
for (const button of document.querySelectorAll("[data-export]")) {
  button.addEventListener("click", () => download(button.dataset.export).catch(showError));
}
element("stop").addEventListener("click", () => running?.abort());
element("continue").addEventListener("click", run);
element("more").firstElementChild.addEventListener("click", run);
run();
