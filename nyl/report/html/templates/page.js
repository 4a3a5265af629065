"use strict";
const MAX_ROWS = 100;
const MAX_TRACED = 40;

const one = (selector) => document.querySelector(selector);
const all = (selector, root = document) => [...root.querySelectorAll(selector)];
const textOf = (element) => element.textContent.toLowerCase();
// A commit's title is left out, or "failed" would find a unit whose last change was "Retry failed payments".
const statusOf = (cell) => [...cell.childNodes].filter((node) => node.className !== "origin").map(textOf).join("");
const show = (element, visible) => element.toggleAttribute("hidden", !visible);

const environments = all("#environments article").map((card) => card.dataset.environment);
// `cells` has one entry per environment, so a spanning cell is repeated.
const rows = all("#units tbody tr").map((element) => ({
  element,
  text: textOf(element.cells[0]),
  cells: all("td", element).flatMap((cell) => Array(cell.colSpan).fill(cell)),
}));

// Give a list one tab stop and move within it by arrow keys. Returns a function to call after hiding entries.
function useArrowKeys(container, entries) {
  const visible = () => entries.filter((entry) => !entry.closest("[hidden]"));
  const setStop = (stop) => entries.forEach((entry) => (entry.tabIndex = entry === stop ? 0 : -1));
  container.addEventListener("keydown", (event) => {
    const shown = visible();
    const index = shown.indexOf(event.target);
    const next = shown[{ ArrowDown: index + 1, ArrowUp: index - 1, Home: 0, End: shown.length - 1 }[event.key]];
    if (index < 0 || !next) return;
    event.preventDefault();
    setStop(next);
    next.focus();
  });
  return () => setStop(visible().find((entry) => entry === document.activeElement) ?? visible()[0]);
}

// Laying out 20,000 cells takes seconds, so only the first `limit` matching rows are shown.
function filterMatrix(selected, matches, onlyAttention, limit) {
  const isPresent = (cell, index) => selected[index] && cell.className !== "absent";
  const matching = rows.filter((row) => row.cells.some((cell, index) =>
    isPresent(cell, index) && (!onlyAttention || "attention" in cell.dataset) &&
    matches(`${row.text} ${environments[index]} ${statusOf(cell)}`)));
  const [count, shown] = [matching.length, new Set(matching.slice(0, limit))];
  // Empty columns would push the matches off the screen.
  const columns = count === rows.length ? selected : selected.map((_, index) =>
    matching.some((row) => isPresent(row.cells[index], index)));
  all("#units thead th").slice(1).forEach((heading, index) => show(heading, columns[index]));
  for (const row of rows) {
    const cells = row.cells.filter((_, index) => columns[index]);
    const visible = shown.has(row);
    show(row.element, visible);
    for (const cell of visible ? new Set(row.cells) : []) {
      show(cell, cells.includes(cell));
      if (cell.className === "absent") cell.colSpan = cells.filter((other) => other === cell).length;
    }
  }
  show(one("#all-rows"), count > limit);
  one("#all-rows").textContent = `Show all ${count} units`;
  one("#matches").textContent = count === rows.length ? count : `${count} of ${rows.length}`;
}

// A word that is an environment's name selects that environment. All other words must occur in an entry.
function setUpFilter() {
  const input = one("#filter");
  const onlyAttention = one("#only-attention");
  const resetStop = useArrowKeys(one("#units"), all("#units tbody a"));
  const apply = (limit = MAX_ROWS) => {
    const words = input.value.toLowerCase().split(/[\s/]+/).filter(Boolean);
    const named = words.filter((word) => environments.includes(word));
    const isSelected = (environment) => !named.length || !environment || named.includes(environment);
    const matches = (text) => words.every((word) => named.includes(word) || text.includes(word));
    for (const entry of all("[data-environment]")) {
      show(entry, isSelected(entry.dataset.environment) && matches(textOf(entry)));
    }
    filterMatrix(environments.map(isSelected), matches, onlyAttention.checked, limit);
    for (const section of all("section")) {
      const entries = all("[data-environment], [data-unit]", section);
      section.classList.toggle("no-matches", entries.length > 0 && entries.every((entry) => entry.hidden));
    }
    document.body.classList.toggle("filtering", words.length > 0);
    one("#attention details")?.toggleAttribute("open", words.length > 0);
    resetStop();
  };
  input.addEventListener("input", () => apply());
  onlyAttention.addEventListener("change", () => apply());
  one("#all-rows").addEventListener("click", () => {
    apply(Infinity);
    one("#units .scroll").focus();
  });
  window.addEventListener("beforeprint", () => apply(Infinity));
  document.addEventListener("keydown", (event) => {
    if (event.key === "/" && event.target !== input && !event.ctrlKey && !event.metaKey) {
      event.preventDefault();
      input.focus();
    } else if (event.key === "Escape" && input.value) {
      input.value = "";
      apply();
    }
  });
  apply();
}

// Return a node's direct producers and consumers, and as many further levels as fit.
function trace(start, edges) {
  const step = (found, from, to) => new Set([...found, ...edges.filter((edge) => found.has(edge[from])).map((edge) => edge[to])]);
  let [producers, consumers, shown] = [new Set([start]), new Set([start]), new Set([start])];
  for (;;) {
    [producers, consumers] = [step(producers, "to", "from"), step(consumers, "from", "to")];
    const next = new Set([...producers, ...consumers]);
    const complete = next.size === shown.size;
    if (complete || (shown.size > 1 && next.size > MAX_TRACED)) return { shown, complete };
    shown = next;
  }
}

// Close the gaps that hidden nodes leave, with the geometry of graph.html. `nodes` is ordered by column.
function arrange(svg, nodes, edges) {
  const [width, gap, height, pitch] = ["width", "gap", "height", "pitch"].map((name) => Number(svg.dataset[name]));
  const heights = new Map();
  for (const node of nodes) {
    node.y = heights.get(node.column) ?? 0;
    heights.set(node.column, node.y + pitch);
    node.x = (heights.size - 1) * (width + gap);
    node.element.setAttribute("transform", `translate(${node.x} ${node.y})`);
  }
  const curve = (drop) => `c${gap / 2} 0 ${gap / 2} ${drop} ${gap} ${drop}`;
  for (const { element, from, to } of edges) {
    const [run, drop] = [to.x - from.x - width - gap, to.y - from.y];
    const route = run ? `${curve(drop + pitch / 2)}h${run - gap}${curve(-pitch / 2)}` : curve(drop);
    element.setAttribute("d", `M${from.x + width} ${from.y + height / 2}${route}`);
  }
  svg.setAttribute("width", Math.max(0, heights.size * (width + gap) - gap));
  svg.setAttribute("height", Math.max(0, ...heights.values()));
}

function setUpGraph(svg) {
  const [environment, unit] = [one("#graph-environment"), one("#graph-unit")];
  const cells = new Map(rows.map((row) => [row.element.dataset.unit, row.cells]));
  const nodes = all("g", svg).map((element) => {
    const [name, status] = all("text", element).map((text) => text.textContent);
    return { element, name, status, tone: element.getAttribute("class"), column: element.dataset.column };
  });
  const edges = all("path", svg).map((element) => (
    { element, from: nodes[element.dataset.from], to: nodes[element.dataset.to], environments: element.dataset.in.split(" ") }
  ));
  const resetStop = useArrowKeys(svg, nodes.map((node) => node.element));
  const draw = () => {
    const selected = nodes[unit.value];
    const present = edges.filter((edge) => !environment.value || edge.environments.includes(environment.value));
    const { shown, complete } = selected ? trace(selected, present) : { shown: new Set(present.flatMap((edge) => [edge.from, edge.to])) };
    const drawn = new Set(present.filter((edge) => shown.has(edge.from) && shown.has(edge.to)));
    for (const edge of edges) show(edge.element, drawn.has(edge));
    for (const node of nodes) {
      const cell = cells.get(node.name)?.[environment.value];
      show(node.element, shown.has(node));
      node.element.setAttribute("aria-pressed", node === selected);
      node.element.setAttribute("class", cell?.className ?? node.tone);
      node.element.lastChild.textContent = cell?.firstChild.textContent ?? node.status;
    }
    arrange(svg, nodes.filter((node) => shown.has(node)), drawn);
    if (selected) svg.parentNode.scrollTo(selected.x - (svg.parentNode.clientWidth - svg.dataset.width) / 2, selected.y);
    one("#graph-scope").textContent = selected
      ? `${complete ? "All" : "The nearest"} producers and consumers of ${selected.name}: ${shown.size} of ${nodes.length} units.`
      : shown.size ? "Select a unit to trace its dependencies." : "No dependencies to show.";
    resetStop();
  };
  nodes.forEach(({ element }, index) => {
    const toggle = (event) => {
      event.preventDefault();
      unit.value = unit.value === String(index) ? "" : index;
      draw();
      element.scrollIntoView({ block: "nearest", inline: "nearest" });
    };
    element.setAttribute("role", "button");
    element.addEventListener("click", toggle);
    element.addEventListener("keydown", (event) => ["Enter", " "].includes(event.key) && toggle(event));
  });
  const indexOf = (link) => link.hash.replace("#node-", "");
  one("#units").addEventListener("click", (event) => {
    if (!event.target.matches("a")) return;
    event.preventDefault();
    unit.value = indexOf(event.target);
    draw();
    one("#dependencies").scrollIntoView();
    nodes[unit.value].element.focus();
  });
  for (const select of [environment, unit]) select.addEventListener("change", draw);
  // A large graph starts at the most urgent unit.
  if (nodes.length > MAX_TRACED) unit.value = indexOf(one("#units tbody a"));
  draw();
}

// The page may be read long after it was written, so the browser calculates the age.
function showAge(time) {
  const age = (Date.now() - Date.parse(time.dateTime)) / 1000;
  const seconds = Math.abs(age);
  const units = { year: 365 * 86400, month: 30 * 86400, day: 86400, hour: 3600, minute: 60 };
  const [unit, size] = Object.entries(units).find(([, size]) => seconds >= size) ?? [];
  const count = Math.floor(seconds / size);
  time.title = time.dateTime;
  const span = `${count} ${unit}${count === 1 ? "" : "s"}`;
  if (unit) time.textContent = age < 0 ? `in ${span}` : `${span} ago`;
  else time.textContent = "just now";
}

const showAges = () => all("time").forEach(showAge);
showAges();
setInterval(showAges, 60_000);
for (const control of all("[data-scripted]")) show(control, true);
setUpFilter();
document.body.classList.add("ready");
if (one("svg")) setUpGraph(one("svg"));
