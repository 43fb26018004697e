// Requests that this replica answered while the page was open, from /metrics. The
// requests of the page itself are not counted.

import {byId} from "./dom.js";

const [SHORTEST_MS, WINDOW_MS] = [30000, 300000]; // the time that a chart covers
const LONGEST_MS = 10000; // the last bound of the histogram: what takes longer is not told apart
const [WIDTH, HEIGHT] = [300, 60]; // the viewBox of the charts
const COUNT = /^callsign_http_requests_total\{route="\/api\/(?:registry|batch|claims|locks(?=",method="POST"))[^"]*",method="(\w+)",status="(\d)xx"\} (\d+)$/gm;
const BUCKET = /^callsign_http_request_duration_seconds_bucket\{kind="(read|write)",le="([^"]+)"\} (\d+)$/gm;

let before; // the counters of the last answer
let samples = []; // {at, read, write, failed: per second; readTime, writeTime: ms, null: no request}

function readCounters(text) {
  const now = {at: Date.now(), read: 0, write: 0, failed: 0, readTimes: [], writeTimes: []};
  for (const [, method, status, n] of text.matchAll(COUNT)) {
    now[method === "GET" ? "read" : "write"] += Number(n);
    now.failed += status === "5" ? Number(n) : 0;
  }
  for (const [, kind, bound, n] of text.matchAll(BUCKET)) {
    now[`${kind}Times`].push([bound === "+Inf" ? LONGEST_MS : Number(bound) * 1000, Number(n)]);
  }
  return now;
}

// The time within which 99 of 100 requests were answered, estimated as Prometheus
// does; null: there were none.
function slowest(now, kind) {
  const counts = now[`${kind}Times`].map(([bound, n], i) => [bound, n - before[`${kind}Times`][i][1]]);
  const wanted = counts.at(-1)[1] * 0.99;
  const i = counts.findIndex(([, n]) => n >= wanted);
  const [[from, fewer], [to, n]] = [counts[i - 1] ?? [0, 0], counts[i]];
  return now[kind] === before[kind] || n === 0 ? null : from + (to - from) * (wanted - fewer) / (n - fewer);
}

function sample(now) {
  const rate = (what) => (now[what] - before[what]) * 1000 / (now.at - before.at);
  return {at: now.at, read: rate("read"), write: rate("write"), failed: rate("failed"),
    readTime: slowest(now, "read"), writeTime: slowest(now, "write")};
}

function line(what, top) {
  const end = samples.at(-1).at;
  const span = Math.max(end - samples[0].at, SHORTEST_MS);
  let pen = "M";
  const made = document.createElementNS("http://www.w3.org/2000/svg", "path");
  made.setAttribute("class", what);
  made.setAttribute("d", samples.map((s) => {
    if (s[what] === null) {
      pen = "M";
      return "";
    }
    const x = WIDTH * (1 - (end - s.at) / span);
    const at = `${pen}${x.toFixed(1)} ${(HEIGHT * (1 - s[what] / top)).toFixed(1)}h0`;
    pen = "L";
    return at;
  }).join(""));
  return made;
}

// Draws some members of the samples, and writes their last values into the legend.
function draw(id, lines, least, format) {
  const top = Math.max(least, ...samples.flatMap((s) => lines.map((what) => s[what] ?? 0)));
  byId(id).replaceChildren(...lines.map((what) => line(what, top)));
  byId(`${id}-top`).textContent = format(top);
  for (const what of lines) {
    byId(what).textContent = format(samples.at(-1)[what]);
  }
}

const formatRate = (n) => Math.round(n).toLocaleString("en");

function formatTime(ms) {
  if (ms === null) {
    return "–";
  }
  return ms >= LONGEST_MS ? "over 10 s" : ms >= 1000 ? `${(ms / 1000).toFixed(1)} s` : `${Number(ms.toPrecision(2))} ms`;
}

export function showMetrics(text) {
  const now = readCounters(text);
  if (before !== undefined && now.read >= before.read && now.write >= before.write) { // it did not restart
    samples = [...samples, sample(now)].filter((s) => now.at - s.at < WINDOW_MS);
    draw("rates", ["read", "write", "failed"], 10, formatRate);
    draw("times", ["readTime", "writeTime"], 1, formatTime);
  }
  before = now;
  return "";
}
