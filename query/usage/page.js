// Names get into the document only as text nodes and attribute values, never as markup.
"use strict";
const byId = id => document.getElementById(id);
const measures = ["online", "offline", "inodes"];
const leastArea = 50; // pixels of a tile
const pageRows = 12; // as in page.go
const map = byId("map");

// page.data in page.go describes the list.
const texts = [];
const dirs = JSON.parse(byId("data").textContent).map(([parent, name, online, offline, inodes, ...own], id) => {
  const [size, newTexts, tables] = own.splice(3);
  texts.push(...newTexts);
  return {id, parent, name, online, offline, inodes, own, size, tables, children: []};
});
for (const dir of dirs) {
  dir.parent = dirs[dir.parent];
  dir.parent?.children.push(dir);
}
const first = dirs[0].inodes === dirs[1]?.inodes ? dirs[1] : dirs[0];
first.parent = undefined;
const addressed = () => dirs[Number(location.hash.slice(1)) || first.id] ?? first;
let current = addressed();
let measure = "space";

const weight = e => measure === "space" ? e.online + e.offline : e[measure];
const count = n => n.toLocaleString("en");
const amount = e => measure === "inodes" ? count(e.inodes) : bytes(weight(e));

function bytes(n) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB", "ZiB", "YiB"];
  let unit = 0;
  for (; n >= 1023.5 && unit < units.length - 1; unit++) n /= 1024;
  return n.toFixed(unit === 0 || n >= 99.95 ? 0 : n >= 9.995 ? 1 : 2) + units[unit];
}

function make(tag, className, ...children) {
  const e = document.createElement(tag);
  if (className) e.className = className;
  e.append(...children);
  return e;
}

function link(dir, className, ...children) {
  const a = make("a", className, ...children);
  a.href = "#" + dir.id;
  return a;
}

// entries returns the subdirectories and what remains of a directory, the largest first. Only real
// directories have an id.
function entries(dir) {
  const list = [...dir.children];
  const own = {name: "(files)", isRest: true};
  const rest = {name: "(smaller directories)", isRest: true};
  measures.forEach((m, i) => {
    own[m] = dir.own[i];
    rest[m] = Math.max(list.reduce((sum, child) => sum - child[m], dir[m] - own[m]), 0);
  });
  if (rest.inodes === 0 && list.length === 0) own.name = "(all contents)";
  list.push(...[own, rest].filter(e => e.inodes > 0));
  return list.sort((a, b) => weight(b) - weight(a) || b.inodes - a.inodes);
}

// squarify cuts a rectangle into one for each entry, each as square as a greedy choice gets it.
// The entries that would be too small to see share the last one.
function squarify(list, x, y, w, h) {
  const scale = w * h / list.reduce((sum, e) => sum + weight(e), 0);
  const small = list.filter(e => weight(e) > 0 && weight(e) * scale < leastArea);
  list = list.filter(e => weight(e) > 0 && weight(e) * scale >= leastArea);
  if (small.length > 1) {
    const sum = {name: `(${count(small.length)} more)`};
    for (const m of measures) sum[m] = small.reduce((n, e) => n + e[m], 0);
    small.splice(0, Infinity, sum);
  }
  list = [...list, ...small].sort((a, b) => weight(b) - weight(a));
  const areas = list.map(e => weight(e) * scale), boxes = [];
  for (let i = 0; i < list.length;) {
    const side = Math.min(w, h);
    const worst = (sum, last) => Math.max(side * side * areas[i] / (sum * sum), sum * sum / (side * side * last));
    let end = i + 1, sum = areas[i];
    while (end < list.length && worst(sum + areas[end], areas[end]) <= worst(sum, areas[end - 1])) sum += areas[end++];
    const thick = sum / side, wide = w >= h;
    for (let at = 0; i < end; i++) {
      const long = areas[i] / thick;
      boxes.push(wide ? [list[i], x, y + at, thick, long] : [list[i], x + at, y, long, thick]);
      at += long;
    }
    if (wide) [x, w] = [x + thick, w - thick];
    else [y, h] = [y + thick, h - thick];
  }
  return boxes;
}

// shape places a tile, and colours it by the share of offline data.
function shape(tile, [e, x, y, w, h], isParent) {
  const space = e.online + e.offline;
  const share = {online: 0, offline: 1}[measure] ?? e.offline / (space || 1);
  Object.assign(tile.style, {left: x + "px", top: y + "px", width: w + "px", height: h + "px"});
  tile.style.setProperty("--share", 100 * share + "%");
  tile.classList.toggle("empty", space === 0);
  tile.classList.toggle("rest", e.id === undefined);
  tile.classList.toggle("parent", isParent);
  const form = !isParent && w > 72 && h > 40 ? "tall" : "";
  if (w > 36 && h > 19) tile.append(make("span", form, make("bdi", "", e.name), make("small", "", amount(e))));
  return tile;
}

const sums = e => `${bytes(e.online)} online, ${bytes(e.offline)} offline, ${count(e.inodes)} ` +
  (e.inodes === 1 ? "inode" : "inodes");

function describe(e) {
  byId("detail").replaceChildren(make("bdi", "", e.name), ": " + sums(e));
}

function drawTile(box) {
  const [e, , , w, h] = box;
  const isParent = e.children?.length > 0 && w > 70 && h > 56;
  const tile = shape(e.id === undefined ? make("div", "tile") : link(e, "tile"), box, isParent);
  if (e.id === undefined) tile.role = "img";
  tile.ariaLabel = e.name + ": " + sums(e);
  tile.tabIndex = -1;
  tile.entry = e;
  tile.onmouseenter = tile.onfocus = () => describe(e);
  for (const inner of isParent ? squarify(entries(e), 2, 20, w - 6, h - 24) : []) {
    tile.appendChild(shape(make("div", "inner"), inner, false)).title = inner[0].name + ": " + sums(inner[0]);
  }
  return tile;
}

// drawMap makes the treemap one stop of the Tab key. If it has the focus, that goes to the tile of
// an entry or otherwise to the first.
function drawMap(entry = document.activeElement?.entry, hasFocus = map.contains(document.activeElement)) {
  const tiles = squarify(entries(current), 0, 0, map.clientWidth, map.clientHeight).map(drawTile);
  map.replaceChildren(...tiles);
  if (tiles.length === 0) {
    map.append(make("p", "quiet", `There is no ${measure === "space" ? "" : measure + " "}data here.`));
  }
  const stop = tiles.find(tile => tile.entry === entry) ?? tiles[0] ?? map;
  map.tabIndex = -1;
  stop.tabIndex = 0;
  if (hasFocus) stop.focus({preventScroll: true});
}

// drawRows fills a table. The sum of the rows that were cut has no bar, which would dwarf the others.
function drawRows(body, list, shown = measure) {
  const parts = shown === "space" ? ["online", "offline"] : [shown];
  const longest = Math.max(1, ...list.map(e => e.isCut ? 0 : parts.reduce((sum, m) => sum + e[m], 0)));
  body.replaceChildren(...list.map(e => {
    const bar = make("span", "bar");
    for (const m of parts) bar.appendChild(make("i", m)).style.width = 100 * e[m] / longest + "%";
    // Each name of a path is isolated, so that those from right to left keep their places.
    const name = e.name.split("/").flatMap(part => ["/", make("bdi", "", part)]).slice(1);
    const label = e.id ? link(e, "", ...name) : make("span", e.isRest || e.isCut ? "rest" : "path", ...name);
    const head = make("th", "", label, e.isCut ? "" : bar);
    head.scope = "row";
    return make("tr", "", head, ...[bytes(e.online), bytes(e.offline), count(e.inodes)].map(s => make("td", "", s)));
  }));
}

function drawTables() {
  drawRows(byId("list"), entries(current));
  byId("listing").scrollTop = 0;
  for (const m of [...measures, "size"]) byId(m).textContent = (m === "inodes" ? count : bytes)(current[m]);
  byId("tables").querySelectorAll("tbody").forEach((body, i) => {
    const list = [];
    for (const numbers = [...current.tables[i] ?? []]; numbers.length > 0;) {
      const [text, on, off, inodes] = numbers.splice(0, 4);
      list.push({name: texts[text], online: on * 4096, offline: off * 4096, inodes, isCut: list.length === pageRows});
    }
    drawRows(body, list, i === 0 && measure === "inodes" ? "space" : measure);
  });
}

function drawPath() {
  const here = make("span", "", make("bdi", "", current.name)), steps = [here];
  here.ariaCurrent = "location";
  for (let dir = current.parent; dir; dir = dir.parent) steps.unshift(link(dir, "", make("bdi", "", dir.name)));
  byId("path").replaceChildren(...steps);
}

// show draws the directory of the address, so that the browser's history works.
function show() {
  const before = current;
  current = addressed();
  drawPath();
  drawTables();
  drawMap(before, before !== current);
  describe(current);
}

// neighbour returns the nearest tile in a direction, and prefers one that is straight ahead.
function neighbour(tile, [near, far, low, high, sign]) {
  const from = tile.getBoundingClientRect();
  let best, least = Infinity;
  for (const other of map.children) {
    const to = other.getBoundingClientRect(), gap = sign * (to[near] - from[far]);
    const aside = Math.max(to[low] - from[high] + 1, from[low] - to[high] + 1, 0);
    const distance = gap + (aside > 0 ? 1e4 + aside : 0);
    if (other !== tile && gap > -1 && distance < least - 1) [best, least] = [other, distance];
  }
  return best;
}

const directions = {
  ArrowRight: ["left", "right", "top", "bottom", 1], ArrowLeft: ["right", "left", "top", "bottom", -1],
  ArrowDown: ["top", "bottom", "left", "right", 1], ArrowUp: ["bottom", "top", "left", "right", -1],
};

document.onkeydown = event => {
  if (event.altKey || event.ctrlKey || event.metaKey) return;
  if ((event.key === "Escape" || event.key === "Backspace") && current.parent) {
    location.hash = current.parent.id;
  } else if (directions[event.key] && event.target.entry) {
    const next = neighbour(event.target, directions[event.key]);
    if (next) {
      [event.target.tabIndex, next.tabIndex] = [-1, 0];
      next.focus();
    }
  } else {
    return;
  }
  event.preventDefault();
};
byId("measures").onchange = event => {
  measure = event.target.value;
  drawTables();
  drawMap();
};
map.onmouseleave = () => describe(current);
window.onhashchange = show;

byId("directories").hidden = false;
if (weight(first) === 0) measure = "inodes";
for (const input of document.getElementsByName("measure")) input.checked = input.value === measure;
show();
new ResizeObserver(() => drawMap()).observe(map);
