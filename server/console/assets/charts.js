// Keeps the charts of each element with data-charts up to date. templates/charts.html has their HTML.

import { banner, request } from "./console.js";
import { Plot } from "./plot.js";

const REFRESH_MS = 5000;
// While there are few samples, each new one matters.
const FIRST_REFRESH_MS = 1000;
const FIRST_REFRESHES = 10;
const RESPONSE_MS_MAX = 15000;
const SPAN_SECONDS_MIN = 30;

function watch(section) {
  const plots = [...section.querySelectorAll("[data-chart]")].map((figure) => new Plot(figure));
  const buttons = section.querySelectorAll("[data-minutes]");
  let minutes = sessionStorage.getItem("minutes") ?? "60";
  let round = 0;
  let timer, warning;

  // Returns the seconds that the history covers.
  function show({ now, charts }) {
    const covered = Math.max(0, ...Object.values(charts).map((chart) => chart.ages[0] ?? 0));
    const span = Math.min(minutes * 60, Math.max(covered, SPAN_SECONDS_MIN));
    for (const plot of plots) plot.show(charts[plot.figure.dataset.chart], now, span);
    for (const note of section.querySelectorAll("[data-without]")) note.hidden = note.dataset.without in charts;
    return covered;
  }

  async function refresh() {
    clearTimeout(timer);
    if (document.hidden) return;
    for (const button of buttons) button.ariaPressed = button.dataset.minutes === minutes;
    const own = ++round;
    const url = new URL(section.dataset.charts, location.href);
    url.searchParams.set("minutes", minutes);
    const response = request(url, null, AbortSignal.timeout(RESPONSE_MS_MAX));
    const result = await response.then((it) => it.json()).catch((error) => error);
    if (own !== round) return;
    warning?.remove();
    if (section.classList.toggle("stale", result instanceof Error)) {
      warning = banner("warning", `The charts are not up to date. ${result.message}`);
      section.querySelector(".charts").before(warning);
      timer = setTimeout(refresh, REFRESH_MS);
    } else {
      const isNew = show(result) < SPAN_SECONDS_MIN && round < FIRST_REFRESHES;
      timer = setTimeout(refresh, isNew ? FIRST_REFRESH_MS : REFRESH_MS);
    }
  }

  for (const button of buttons) {
    button.addEventListener("click", () => {
      minutes = button.dataset.minutes;
      sessionStorage.setItem("minutes", minutes);
      refresh();
    });
  }
  document.addEventListener("visibilitychange", refresh);
  refresh();
}

document.querySelectorAll("[data-charts]").forEach(watch);
