// The last holders of one singleton: a lane for each host, one for the gaps, and a table with the reasons.
// Widths grow with the logarithm of the time, so that a gap of seconds is visible between runs of weeks.

import {byId, clock, fill, say, span, visible} from "./dom.js";

export const hostOf = ({host, node_id}) => host ?? `node ${node_id}`;

// For a pause, and for an item of `operations` in the history.
export function describeOperation({operation = "pause", time, to, by, reason}) {
  const verb = {move: "Moved", pause: "Paused", resume: "Resumed"}[operation] ?? operation;
  const words = [verb, to && `to ${to}`, by && `by ${by}`, time && `at ${clock(time)}`];
  return words.filter(Boolean).join(" ") + (reason ? `: ${reason}` : "");
}

function colourOf({bad, end, cause}) {
  if (bad) {
    return "bad";
  }
  if (end !== undefined) {
    return "quiet";
  }
  return cause === undefined ? "good" : "warn";
}

function holderPeriod(holder, number, now) {
  const {start, held_before, end, last_alive, summary, pid, token} = holder;
  const ms = holder.duration_ms ?? Date.parse(end ?? now) - Date.parse(start ?? held_before);
  const isExact = start !== undefined || holder.duration_ms !== undefined;
  const reasons = [summary];
  if (last_alive !== undefined) {
    reasons.push(`last sign of life at ${clock(last_alive)}`);
  }
  return {
    host: hostOf(holder), number, ms, pid, token,
    colour: colourOf(holder),
    from: start === undefined ? `before ${clock(held_before)}` : clock(start),
    to: end && clock(end),
    length: isExact ? span(ms) : `over ${span(ms)}`,
    reason: reasons.join("; "),
  };
}

// The time without a holder after this one. ms: an upper bound; undefined: it is unknown.
function gapPeriod(former, ms) {
  return {ms, colour: former.bad ? "gap bad" : "gap quiet", length: ms === undefined ? "unknown length" : `up to ${span(ms)}`};
}

// Returns the holders and the gaps, oldest first. A gap has no host.
function periodsOf({holders, holders_omitted = 0, now}, singleton) {
  const periods = [];
  holders.forEach((holder, i) => {
    if (i > 0 && holder.gap_ms !== 0) {
      periods.push(gapPeriod(holders[i - 1], holder.gap_ms));
    }
    periods.push(holderPeriod(holder, holders_omitted + i + 1, now));
  });
  const last = holders.at(-1);
  if (last.end !== undefined && singleton?.state !== "registered") {
    const from = last.last_alive ?? last.end;
    const ms = Date.parse(now) - Date.parse(from);
    periods.push({...gapPeriod(last, ms), from: clock(from), length: `${span(ms)} so far`});
  }
  return periods;
}

function drawLanes(periods) {
  const lanes = byId("lanes");
  const hosts = [...new Set(periods.map(({host}) => host).filter((host) => host !== undefined)), undefined];
  const boxes = [
    ...hosts.map((host, i) => ({text: host ?? "no holder", className: "lane", area: `${i + 1} / 1`})),
    ...hosts.map((_, i) => ({className: "track", area: `${i + 1} / 2 / auto / -1`})),
    ...periods.map(({host, number, colour, length, reason = "no holder"}, i) => ({
      text: number, className: `bar ${colour}`, area: `${hosts.indexOf(host) + 1} / ${i + 2}`, title: `${length}: ${reason}`,
    })),
  ];
  const widths = periods.map(({ms = 0}) => `minmax(min-content, ${Math.log2(2 + Math.max(ms, 0) / 1000).toFixed(1)}fr)`);
  lanes.style.gridTemplateColumns = `max-content ${widths.join(" ")}`;

  // Elements are reused, because a tooltip is lost with its element.
  boxes.forEach(({text = "", className, area, title = text}, i) => {
    const box = lanes.children[i] ?? lanes.appendChild(document.createElement("div"));
    box.textContent = visible(text);
    box.title = visible(title);
    box.className = className;
    box.style.gridArea = area;
  });
  [...lanes.children].slice(boxes.length).forEach((box) => box.remove());
}

function rowOf({number = "", host, colour, from = "", to = "", length, reason = "", pid = "", token = ""}) {
  return [
    [number, "quiet"], host === undefined ? ["no holder", colour] : [host, "text"],
    [from, "time"], [to, "time"], [length, "time"], [reason, `text ${colour}`],
    [pid, "number quiet"], [token, "number quiet"],
  ];
}

function describeRecord({holders_since, holders_omitted}, {last_success, last_failure} = {}) {
  return [
    last_success && `Last success: ${clock(last_success)}.`,
    last_failure && `Last failure: ${clock(last_failure)}.`,
    holders_since && `The record began at ${clock(holders_since)}.`,
    holders_omitted && `Earlier holders that are no longer kept: ${holders_omitted}.`,
  ].filter(Boolean).join(" ");
}

// history: the response of GET /api/history; singleton: its item in the list. Both may be undefined.
export function showTimeline(history, singleton) {
  const operations = history?.operations ?? [];
  fill("operations", operations.map((one) => [[describeOperation(one), "text"]]).reverse());
  byId("operations").parentElement.hidden = operations.length === 0;

  const wasHidden = byId("timeline").hidden;
  byId("timeline").hidden = !history?.holders?.length;
  if (byId("timeline").hidden) {
    return;
  }
  const periods = periodsOf(history, singleton);
  drawLanes(periods);
  if (wasHidden) {
    byId("lanes").scrollLeft = byId("lanes").scrollWidth;
  }
  say("timeline-from", periods[0].from);
  say("timeline-to", clock(history.now));
  fill("holders", periods.map(rowOf).reverse());
  say("timeline-note", describeRecord(history, singleton));
}
