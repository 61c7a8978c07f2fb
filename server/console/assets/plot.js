// Draws one chart with uPlot: as lines, or as a heat map if there are too many lines to tell apart.

const LINES_MAX = 8;
const FONT = '11px Inter, -apple-system, "Segoe UI", Roboto, "Liberation Sans", sans-serif';

const number = (value) => value.toLocaleString("en-US", value < 100 ? { maximumSignificantDigits: 3 } : { maximumFractionDigits: 0 });
const compact = (value) => value.toLocaleString("en-US", { notation: "compact", maximumSignificantDigits: 3 });
const clock = (seconds) => new Date(seconds * 1000).toISOString().slice(11, 19);
const scaled = (units) => (value) => {
  const [name, size] = Object.entries(units).findLast(([, size], index) => !index || size <= (value || 1));
  return `${number(value / size)} ${name}`;
};
const duration = scaled({ "µs": 1e-6, ms: 1e-3, s: 1, min: 60, h: 3600, d: 86400 });
// Like the lag in the tables, it has seconds in place of a fraction of a minute.
function lagTime(value) {
  const seconds = Math.round(value);
  if (seconds < 120) return `${number(value)} s`;
  if (seconds >= 7200) return duration(value);
  return `${Math.floor(seconds / 60)} min${seconds < 600 && seconds % 60 ? ` ${seconds % 60} s` : ""}`;
}
const bytes = scaled({ "B/s": 1, "KiB/s": 2 ** 10, "MiB/s": 2 ** 20, "GiB/s": 2 ** 30 });

const WHOLE_STEPS = Array.from({ length: 19 }, (_, power) => [1, 2, 5].map((it) => it * 10 ** power)).flat();
const BINARY_STEPS = Array.from({ length: 50 }, (_, power) => 2 ** power);
const TIME_STEPS = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 21600, 43200, ...WHOLE_STEPS.map((it) => it * 86400)];

// `text` and `tick` write a value in the legend and on the axis. The axis reaches at least `top`.
const UNITS = {
  Records: { text: (value) => `${number(value)} ${value === 1 ? "record" : "records"}`, tick: compact, steps: WHOLE_STEPS, top: 4 },
  RecordsPerSecond: { text: (value) => `${number(value)} records/s`, tick: compact, steps: [0.5, ...WHOLE_STEPS], top: 1 },
  BytesPerSecond: { text: bytes, steps: BINARY_STEPS, top: 128 },
  Seconds: { text: lagTime, tick: duration, steps: TIME_STEPS, top: 4 },
  Latency: { text: duration, isLogarithmic: true, blank: "No request was answered in this time." },
  Percent: { text: (value) => `${number(value)} %`, steps: [5, 10, 25, 50], top: 10, limit: 100 },
};

function element(tag, properties, ...children) {
  const created = Object.assign(document.createElement(tag), properties);
  created.append(...children);
  return created;
}

// Times and values as uPlot takes them. A null breaks the lines wherever samples are missing, also at the end.
function columns({ ages, gap, lines }, now) {
  const data = [[], ...lines.map(() => [])];
  ages.forEach((age, index) => {
    data.forEach((column, line) => column.push(line ? lines[line - 1].values[index] : now - age));
    const next = ages[index + 1] ?? 0;
    if (age - next > gap) data.forEach((column, line) => column.push(line ? null : now - next - gap / 3));
  });
  return data;
}

// A value between two gaps has no line, and so gets a dot.
function isolated(plot, series) {
  const values = plot.data[series];
  return [...values.keys()].filter((index) => values[index] != null && values[index - 1] == null && values[index + 1] == null);
}

function decades(min, max) {
  const [low, high] = [Math.floor(Math.log10(min)), Math.ceil(Math.log10(max))];
  return Array.from({ length: Math.max(2, high - low + 1) }, (_, index) => Number(`1e${low + index}`));
}

export class Plot {
  constructor(figure) {
    this.figure = figure;
    this.area = figure.querySelector(".plot");
    this.legend = figure.querySelector(".legend");
    new ResizeObserver(() => this.plot?.setSize(this.size())).observe(this.area);
    matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => this.plot?.redraw());
  }

  // Shows the `span` seconds before `now`.
  show(chart, now, span) {
    this.figure.hidden = !chart;
    if (!chart) return;
    const names = chart.lines.map((line) => line.name);
    const data = columns(chart, now);
    this.range = [now - span, now];
    this.unit = UNITS[chart.unit];
    this.isBlank = data.slice(1).every((values) => values.every((value) => value == null));
    if (JSON.stringify(names) === JSON.stringify(this.names)) this.plot.setData(data);
    else this.create(names, data);
    this.figure.querySelector(".scope").textContent = chart.scope;
    const blank = this.figure.querySelector(".blank");
    blank.hidden = !this.isBlank;
    blank.textContent = chart.ages.length ? (this.unit.blank ?? "Not known for this time.") : "No samples yet.";
  }

  size() {
    return { width: this.area.clientWidth, height: this.area.clientHeight };
  }

  color(name) {
    return getComputedStyle(this.figure).getPropertyValue(`--${name}`).trim();
  }

  create(names, data) {
    this.plot?.destroy();
    this.names = names;
    this.isHeatMap = names.length > LINES_MAX;
    this.legend.replaceChildren(...(this.isHeatMap ? [] : names.map((name, index) => this.toggle(name, index))));
    const describe = (plot) => this.describe(plot);
    const options = {
      ...this.size(),
      padding: [12, 27, 0, 0],
      legend: { show: false },
      cursor: { y: false, drag: { x: false }, sync: { key: "page" }, ...(this.isHeatMap && { points: { show: false } }) },
      scales: { x: { time: false, range: () => this.range }, y: this.scale() },
      axes: this.axes(),
      series: [{}, ...names.map((_, index) => this.series(index))],
      hooks: { setCursor: [describe], draw: [(plot) => this.isHeatMap && this.drawHeatMap(plot), describe] },
    };
    this.plot = new uPlot(options, data, this.area);
  }

  scale() {
    const { isLogarithmic, top, limit = Infinity } = this.unit;
    if (this.isHeatMap) return { dir: -1, range: () => [-0.5, this.names.length - 0.5] };
    if (!isLogarithmic) return { range: (_, min, max) => [0, Math.min(limit, Math.max(top, max * 1.08))] };
    const range = (_, min, max) => {
      const ticks = max > 0 ? decades(min, max) : [1e-5, 1e-2];
      return [ticks[0], ticks.at(-1)];
    };
    return { distr: 3, range };
  }

  axes() {
    const style = { font: FONT, stroke: () => this.color("hint"), ticks: { show: false } };
    const times = (_, ticks, axis, space, step) => ticks.map((tick) => clock(tick).slice(0, step < 60 ? 8 : 5));
    const x = { ...style, size: 26, space: 60, incrs: TIME_STEPS, values: times, grid: { show: false } };
    const label = this.isHeatMap ? (row) => this.names[row] : (this.unit.tick ?? this.unit.text);
    const filter = (_, ticks) => ticks.map((tick) => (this.isBlank ? null : tick));
    const grid = { show: !this.isHeatMap, width: 1, stroke: () => this.color("line"), filter };
    const values = (_, ticks) => ticks.map((tick) => (tick == null ? "" : label(tick)));
    const size = Math.max(70, ...(this.isHeatMap ? this.names.map((name) => 12 + name.length * 6) : []));
    const y = { ...style, size, space: 24, grid, filter, values };
    if (this.unit.isLogarithmic) y.splits = (_, axis, min, max) => decades(min, max);
    else y.incrs = this.isHeatMap ? BINARY_STEPS : this.unit.steps;
    return [x, y];
  }

  series(index) {
    if (this.isHeatMap) return { paths: () => null, points: { show: false } };
    const stroke = () => this.color(`series-${index}`);
    const fill = this.names.length === 1 ? () => `${stroke()}1c` : undefined;
    return { stroke, fill, width: 1.5, points: { show: false, filter: isolated, size: 5, fill: stroke } };
  }

  // An entry of the legend, which hides and shows its line.
  toggle(name, index) {
    const button = element("button", { type: "button", ariaPressed: true }, `${name} `, element("b"));
    button.style.setProperty("--series", `var(--series-${index})`);
    button.addEventListener("click", () => {
      const show = button.ariaPressed !== "true";
      button.ariaPressed = show;
      this.plot.setSeries(index + 1, { show });
    });
    return button;
  }

  drawHeatMap(plot) {
    const { ctx, bbox, data: [times, ...rows] } = plot;
    const edges = times.map((time) => Math.round(Math.max(bbox.left, plot.valToPos(time, "x", true))));
    const top = (row) => Math.floor(bbox.top + (bbox.height * row) / rows.length);
    this.peak = Math.max(this.unit.top, ...rows.map((values) => Math.max(...values)));
    ctx.save();
    ctx.fillStyle = this.color("series-0");
    rows.forEach((values, row) => {
      let highest = 0;
      values.forEach((value, index) => {
        if (value == null || !index) return;
        // An hour has more samples than pixels, and a pixel shows the highest of its samples.
        highest = Math.max(highest, value);
        if (edges[index] === edges[index - 1]) return;
        ctx.globalAlpha = 0.08 + (0.92 * highest) / this.peak;
        highest = 0;
        ctx.fillRect(edges[index - 1], top(row), edges[index] - edges[index - 1], Math.max(1, top(row + 1) - top(row)));
      });
    });
    ctx.restore();
  }

  // Writes the values under the pointer into the legend, or else the newest.
  describe(plot) {
    const [time, ...values] = plot.data.map((column) => column.at(plot.cursor.idx ?? -1));
    const text = (value) => (value == null ? "–" : this.unit.text(value));
    this.figure.querySelector("time").textContent = time ? `${clock(time)} UTC` : "";
    if (!this.isHeatMap) {
      this.legend.querySelectorAll("b").forEach((cell, index) => (cell.textContent = text(values[index])));
      return;
    }
    const isHovered = plot.cursor.idx != null && plot.over.matches(":hover");
    const row = isHovered ? Math.round(plot.posToVal(plot.cursor.top, "y")) : values.indexOf(Math.max(...values));
    this.legend.replaceChildren(
      element("span", {}, `${isHovered ? "" : "Busiest: "}${this.names[row] ?? ""} `, element("b", {}, text(values[row]))),
      element("span", { className: "shades" }, "0 ", element("i"), ` ${text(this.peak)}`),
    );
  }
}
