// Everything shown goes through textContent: names are hostile input.

import {keepFocus} from "./focus.js";

export const byId = (id) => document.getElementById(id);

// Escapes control characters, also the bidirectional ones, with which a name could look like another one.
export function visible(text) {
  const escape = (c) => `\\u${c.charCodeAt(0).toString(16).toUpperCase().padStart(4, "0")}`;
  return String(text).replace(/[\p{Cc}\p{Bidi_Control}]/gu, escape);
}

// Shows a text, or nothing for "".
export function say(id, text) {
  byId(id).textContent = visible(text);
  byId(id).hidden = text === "";
}

function link(text, href) {
  const made = document.createElement("a");
  made.textContent = text;
  made.href = href;
  return made;
}

function setCell(td, [value, className = "", href]) {
  const text = visible(value);
  if (td.textContent !== text || td.firstElementChild?.getAttribute("href") !== href) {
    td.replaceChildren(href === undefined ? text : link(text, href));
  }
  td.className = className;
}

// A phone shows no headings of columns, so the style sheet may put the label before the cell.
function addCell(tr) {
  const td = tr.insertCell();
  td.dataset.label = tr.closest("table").tHead.rows[0].cells[td.cellIndex].textContent.toLowerCase();
  return td;
}

function setRows(body, rows) {
  rows.forEach((cells, i) => {
    const tr = body.rows[i] ?? body.insertRow();
    tr.className = cells.className ?? "";
    cells.forEach((cell, j) => setCell(tr.cells[j] ?? addCell(tr), cell));
  });
  while (body.rows.length > rows.length) {
    body.deleteRow(-1);
  }
}

// Makes the rows of a table body these. A row is a list of cells, [text, class,
// link]. What is equal stays in the page, because a click or a selection is lost
// with its element.
export function fill(id, rows) {
  keepFocus(byId(id), () => setRows(byId(id), rows));
}

export function duration(ms) {
  if (ms === null || ms === undefined) {
    return "–";
  }
  const units = [[1000, 1, "ms", 0], [120000, 1000, "s", 1], [7200000, 60000, "min", 0], [Infinity, 3600000, "h", 0]];
  const [, unit, name, digits] = units.find(([below]) => ms < below);
  return `${(ms / unit).toFixed(digits)} ${name}`;
}

// The time in UTC, as in the logs of the replicas; with the date if that is not today's.
export function clock(time) {
  const [date, rest] = time.split("T");
  const at = rest.slice(0, 8);
  return date === new Date().toISOString().slice(0, 10) ? at : `${date} ${at}`;
}

// A time in its largest unit. It is never negative, even if a clock has stepped back.
export function span(ms, round = Math.round) {
  const units = [[1000, 1, "ms"], [120e3, 1000, "s"], [7200e3, 60e3, "m"], [172800e3, 3600e3, "h"]];
  const [, unit, name] = units.find(([below]) => ms < below) ?? [Infinity, 86400e3, "d"];
  return `${round(Math.max(ms, 0) / unit)}${name}`;
}
