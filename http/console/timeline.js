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

// When the time without a holder began. A silent holder may have stopped long before its lease expired.
export const vacantSince = ({last_alive, end}) => last_alive ?? end;

// Such a row ends no gap: its time is a part of the next one.
const lacksWork = ({work}) => work === "pending" || work === "none";

// For the `condition` of a singleton.
export const colourOfCondition = (condition) => ({running: "good", free: "quiet", holding: "quiet"})[condition] ?? "warn";

function colourOf(holder, singleton) {
  if (holder.bad) {
    return "bad";
  }
  if (holder.end !== undefined) {
    return "quiet";
  }
  // The list is read first, so its verdict may be on another holder.
  return singleton.holder?.token === holder.token ? colourOfCondition(singleton.condition) : "warn";
}

function describeHolder({summary, start, end, finished, checked, working_since, last_alive, bad}) {
  const reasons = [summary];
  if (checked && !bad && working_since !== undefined && start !== undefined) {
    reasons.push(`its start took ${span(Date.parse(working_since) - Date.parse(start))}`);
  }
  if (finished !== undefined && end === undefined) {
    reasons.push("it still holds the lock");
  }
  if (last_alive !== undefined) {
    reasons.push(`last sign of life at ${clock(last_alive)}`);
  }
  return reasons.join("; ");
}

// A folded row lasts from the start of its first holder to the end of its last one.
function holderPeriod(holder, number, now, singleton) {
  const {held_before, end, count, pid, token} = holder;
  const start = holder.first_start ?? holder.start;
  const duration_ms = count === undefined ? holder.duration_ms : undefined;
  const ms = duration_ms ?? Date.parse(end ?? now) - Date.parse(start ?? held_before);
  const isExact = start !== undefined || duration_ms !== undefined;
  return {
    ms, pid, token,
    host: holder.several_hosts ? "several hosts" : hostOf(holder),
    number: count === undefined ? number : `${number}–${number + count - 1}`,
    colour: colourOf(holder, singleton),
    from: start === undefined ? `before ${clock(held_before)}` : clock(start),
    to: end && clock(end),
    length: isExact ? span(ms) : `over ${span(ms)}`,
    reason: describeHolder(holder),
  };
}

// The time without work before a holder. gap_ms: an upper bound; undefined: it is unknown.
function gapPeriod(former, {gap_ms, checked}) {
  const parts = [
    lacksWork(former) ? "with the failed starts" : former.checked && former.worked_ms !== undefined && "from the last passed check",
    checked && "until the next holder passed a check",
  ];
  return {
    ms: gap_ms,
    label: "no work",
    colour: former.bad ? "gap bad" : "gap quiet",
    length: gap_ms === undefined ? "unknown length" : `up to ${span(gap_ms, Math.ceil)}`,
    reason: parts.filter(Boolean).join(", "),
  };
}

// The time since the last holder.
function freePeriod(last, now, singleton) {
  const from = vacantSince(last);
  const ms = Date.parse(now) - Date.parse(from);
  const colour = singleton.hasAlarm ? "gap bad" : "gap quiet";
  return {ms, colour, label: "no holder", from: clock(from), length: `${span(ms)} so far`};
}

// Returns the holders and the gaps, oldest first. A gap has no host.
function periodsOf({holders, holders_omitted = 0, now}, singleton) {
  const periods = [];
  let number = holders_omitted + 1;
  holders.forEach((holder, i) => {
    if (i > 0 && holder.gap_ms !== 0 && !lacksWork(holder)) {
      periods.push(gapPeriod(holders[i - 1], holder));
    }
    periods.push(holderPeriod(holder, number, now, singleton));
    number += holder.count ?? 1;
  });
  const last = holders.at(-1);
  const newest = periods.at(-1);
  if (last.end !== undefined && singleton.condition !== "registered") {
    periods.push(freePeriod(last, now, singleton));
  } else if (newest.colour === "good" && singleton.isOutdated) {
    newest.colour = "warn";
    newest.reason += "; it may have stopped since";
  }
  return periods;
}

function drawLanes(periods) {
  const lanes = byId("lanes");
  const hosts = [...new Set(periods.map(({host}) => host).filter((host) => host !== undefined)), undefined];
  const boxes = [
    ...hosts.map((host, i) => ({text: host ?? "gaps", className: "lane", area: `${i + 1} / 1`})),
    ...hosts.map((_, i) => ({className: "track", area: `${i + 1} / 2 / auto / -1`})),
    ...periods.map(({host, number, colour, length, label, reason}, i) => ({
      text: number, className: `bar ${colour}`, area: `${hosts.indexOf(host) + 1} / ${i + 2}`, title: `${length}: ${label ?? reason}`,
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

function rowOf({number = "", host, label, colour, from = "", to = "", length, reason = "", pid = "", token = ""}) {
  return [
    [number, "time quiet"], host === undefined ? [label, colour] : [host, "text"],
    [from, "time"], [to, "time"], [length, "time"], [reason, `text ${colour}`],
    [pid, "number quiet"], [token, "number quiet"],
  ];
}

function describeRecord({holders_since, holders_omitted}, {last_success, last_failure}) {
  return [
    last_success && `Last success: ${clock(last_success)}.`,
    last_failure && `Last failure: ${clock(last_failure)}.`,
    holders_since && `The record began at ${clock(holders_since)}.`,
    holders_omitted && `Earlier holders that are no longer kept: ${holders_omitted}.`,
  ].filter(Boolean).join(" ");
}

// history: the response of GET /api/history, or undefined.
// singleton: the members of its item in the list, if any, with `hasAlarm` and `isOutdated`.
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
