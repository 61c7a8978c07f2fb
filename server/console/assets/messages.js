// Fills the message list. Each step returns rows and a cursor, and the next step continues at that cursor.

import { banner, request, sleep } from "./console.js";

const PAGE_ROWS = 50;
const STEP_ROWS = 500;
const TAIL_PAUSE_MS = 400;
const ROWS_MAX = 2000;
const EXPORT_RECORDS_MAX = 100_000;
const EXPORT_MIB_MAX = 32;
const WARNINGS_MAX = 20;
const RETRIES_MAX = 10;
const RETRY_PAUSE_MS = 1000;

const element = (id) => document.getElementById(id);
const count = (number) => number.toLocaleString("en-US");
const [rows, problems] = [element("rows"), element("problems")];
const listed = () => [...rows.querySelectorAll("[data-record]")];
const query = new URLSearchParams(location.search);
const isLive = query.get("from") === "live";
const fields = (...names) => Object.fromEntries([...query].filter(([name, value]) => value && names.includes(name)));
const isSearch = ["search", "where", "end_time"].some((name) => query.get(name));

// `places` has partition and offset of each record that was found, also of those that have left the list.
const newScan = (topicId) => ({ topicId, cursor: "", found: 0, scanned: 0, remaining: null, places: [] });
let scan = newScan(rows.dataset.topicId);
const warnings = new Set();
let running = null;
let exporting = null;
// The list, its export and its replay belong to the query that was sent.
let isQueryEdited = false;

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
  element("stop").hidden = !running && !exporting;
  element("continue").hidden = !canContinue;
  element("more").hidden = !canContinue || isLive || scan.found === 0;
  const canExport = scan.found > 0 && !exporting && !isQueryEdited;
  for (const button of document.querySelectorAll("[data-export]")) button.disabled = !canExport;
  element("replay")?.toggleAttribute("hidden", isQueryEdited);
}

function showError(error) {
  problems.querySelector(".error")?.remove();
  if (error) problems.append(banner("error", error.message));
}

const detailOf = (row) => (row.nextElementSibling?.matches(".detail") ? row.nextElementSibling : null);

const rowsOf = (step) => [...Object.assign(document.createElement("template"), { innerHTML: step.rows }).content.children];
const placeOf = (row) => row.dataset.record;

function warn(warning) {
  if (warnings.has(warning) || warnings.size === WARNINGS_MAX) return;
  warnings.add(warning);
  problems.append(banner("warning", warning));
}

// Only a live tail goes on in a newer topic of the same name.
function restart(topicId) {
  scan = newScan(topicId);
  rows.replaceChildren();
  problems.replaceChildren();
  warnings.clear();
  warn("The topic was deleted and created again. The list shows the new topic from its first record.");
}

function accept(step) {
  if (step.topic_id !== scan.topicId) restart(step.topic_id);
  const added = rowsOf(step);
  if (scan.found <= EXPORT_RECORDS_MAX) scan.places.push(...added.map(placeOf));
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
  step.warnings.forEach(warn);
}

// Reading changes nothing on the server, so it can be repeated, for example while a leader moves. A new leader may
// lack the topic or the last records at first, and status 401 comes after a new login. A live tail never gives up.
async function read(url, form, signal) {
  for (let retries = 0; ; retries++) {
    try {
      const response = await request(url, form, signal);
      if (retries > 0) showError(null);
      return response;
    } catch (error) {
      const isLasting = error.status < 500 && ![401, 404].includes(error.status);
      if (signal.aborted || isLasting || (retries === RETRIES_MAX && !isLive)) throw error;
      showError(new Error(`${error.message} Trying again…`));
      await sleep(RETRY_PAUSE_MS);
    }
  }
}

async function nextStep({ topicId, cursor }, limit, signal) {
  return (await read(`/messages/step${location.search}`, { topic_id: topicId, cursor, limit }, signal)).json();
}

async function run() {
  if (running) return;
  running = new AbortController();
  const wanted = scan.found + PAGE_ROWS;
  showError(null);
  showState();
  try {
    do {
      accept(await nextStep(scan, isLive ? STEP_ROWS : wanted - scan.found, running.signal));
      showState();
      if (isLive && scan.remaining === 0) await sleep(TAIL_PAUSE_MS);
    } while (isLive || (scan.remaining > 0 && scan.found < wanted));
  } catch (error) {
    showError(running.signal.aborted ? null : error);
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

// The places of all records of the query, in the order of the list and in pieces. The list itself stays as it is.
async function* allPlaces({ topicId, cursor, found, remaining, places }, signal) {
  const known = isLive ? places.toReversed() : [...places];
  const checkSize = () => {
    if (found <= EXPORT_RECORDS_MAX) return;
    const size = isLive || remaining === 0 ? count(found) : `${count(found)} to ${count(found + remaining)}`;
    throw tooLarge(`An export may have ${count(EXPORT_RECORDS_MAX)} records, and this query has ${size}.`);
  };
  checkSize();
  while (known.length > 0) yield known.splice(0, STEP_ROWS);
  while (!isLive && remaining > 0) {
    const step = await nextStep({ topicId, cursor }, STEP_ROWS, signal);
    const more = rowsOf(step).map(placeOf);
    ({ cursor, remaining } = step);
    found += more.length;
    step.warnings.forEach(warn);
    checkSize();
    if (more.length > 0) yield more;
  }
}

const tooLarge = (reason) => new Error(`${reason} Narrow the query, or use \`corelane consume\`.`);

// Saves one file with all records, or none.
async function save(format, signal) {
  const form = { ...fields("topic", "key_decoder", "value_decoder"), topic_id: scan.topicId, format };
  const pieces = [];
  let [wanted, saved, bytes] = [0, 0, 0];
  for await (const places of allPlaces(scan, signal)) {
    const piece = { records: places.join("\n"), continues: pieces.length > 0 ? "on" : "" };
    const response = await read("/messages/export", { ...form, ...piece }, signal);
    pieces.push(await response.blob());
    wanted += places.length;
    saved += Number(response.headers.get("Corelane-Records"));
    bytes += pieces.at(-1).size;
    if (bytes > EXPORT_MIB_MAX * 2 ** 20) {
      throw tooLarge(`An export may have ${EXPORT_MIB_MAX} MiB, and the first ${count(saved)} records exceed that.`);
    }
    element("exported").textContent = `Exporting… ${count(saved)} records so far.`;
  }
  const href = URL.createObjectURL(new Blob(pieces, { type: pieces[0].type }));
  Object.assign(document.createElement("a"), { href, download: `${form.topic}.${format}` }).click();
  URL.revokeObjectURL(href);
  const parts = [`Exported ${count(saved)} ${saved === 1 ? "record" : "records"}.`];
  // A step that skips deleted records only warns, so those are not counted.
  const atLeast = warnings.size > 0 ? "at least " : "";
  if (saved < wanted) parts.push(`Left out ${atLeast}${count(wanted - saved)} that the topic no longer has.`);
  if (warnings.size > 0) parts.push("The warnings above hold for the file too.");
  return parts.join(" ");
}

async function download(format) {
  const note = Object.assign(element("exported"), { hidden: false, textContent: "Exporting…" });
  exporting = new AbortController();
  showError(null);
  showState();
  try {
    note.textContent = await save(format, exporting.signal);
  } catch (error) {
    note.hidden = true;
    showError(exporting.signal.aborted ? null : error);
  }
  exporting = null;
  showState();
}

rows.addEventListener("click", (event) => {
  const row = event.target.closest("[data-record]");
  if (!row || event.ctrlKey || event.metaKey || !getSelection().isCollapsed) return;
  event.preventDefault();
  toggleDetail(row);
});
for (const button of document.querySelectorAll("[data-export]")) {
  button.addEventListener("click", () => download(button.dataset.export));
}
element("query").addEventListener("input", () => {
  isQueryEdited = true;
  showState();
});
// Back shows the form as it was sent.
window.addEventListener("pageshow", ({ persisted }) => {
  if (!persisted) return;
  element("query").reset();
  element("query").dispatchEvent(new Event("input", { bubbles: true }));
  isQueryEdited = false;
  showState();
});
element("stop").addEventListener("click", () => (exporting ?? running)?.abort());
element("continue").addEventListener("click", run);
element("more").firstElementChild.addEventListener("click", run);
run();
