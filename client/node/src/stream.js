// Reads one stream of server-sent events.

import { readResponse } from "./response.js";

/** @import { ClientRequest, IncomingMessage } from "node:http" */
/** @import { Response } from "./response.js" */
/** @typedef {{ kind: string, data: string, hasId: boolean }} RawEvent */

const SILENCE_MS = 3000; // replicas send a ping every second
const EVENT_LENGTH_MAX = 64 << 10;

/** @param {{ destroy(error: Error): unknown }} stream @param {number} ms */
function destroyAfter(stream, ms) {
  return setTimeout(() => stream.destroy(new Error("timed out")), ms);
}

/**
 * Sends a request. Returns its stream, or else the whole response.
 * @param {ClientRequest} outgoing @param {number} timeout
 * @returns {Promise<IncomingMessage | Response>}
 */
export async function openStream(outgoing, timeout) {
  const timer = destroyAfter(outgoing, timeout);
  try {
    return await new Promise((resolve, reject) => {
      outgoing.on("error", reject);
      outgoing.on("response", (incoming) => {
        const isStream = incoming.headers["content-type"]?.startsWith("text/event-stream");
        if (incoming.statusCode === 200 && isStream) resolve(incoming);
        else readResponse(incoming, resolve, reject);
      });
      outgoing.end();
    });
  } finally {
    clearTimeout(timer);
  }
}

/** The time that the caller takes is no silence. @param {IncomingMessage} incoming */
async function* readText(incoming) {
  let timer = destroyAfter(incoming, SILENCE_MS);
  try {
    for await (const text of incoming.setEncoding("utf8")) {
      clearTimeout(timer);
      yield /** @type {string} */ (text);
      timer = destroyAfter(incoming, SILENCE_MS);
    }
  } finally {
    clearTimeout(timer);
  }
}

/** Yields the complete events that have arrived together. @param {IncomingMessage} incoming */
export async function* readEvents(incoming) {
  let rest = "";
  let event = { kind: "", data: "", hasId: false };
  for await (const text of readText(incoming)) {
    const lines = (rest + text).split(/\r?\n/);
    rest = lines.pop() ?? "";
    /** @type {RawEvent[]} */
    const events = [];
    for (const line of lines) {
      if (line.startsWith("event:")) event.kind = line.slice("event:".length).trim();
      else if (line.startsWith("data:")) event.data += line.slice("data:".length);
      else if (line.startsWith("id:")) event.hasId = true;
      if (line !== "") continue;
      if (event.kind) events.push(event);
      event = { kind: "", data: "", hasId: false };
    }
    yield events;
    if (rest.length + event.data.length > EVENT_LENGTH_MAX) throw new Error("an event is too long");
  }
}
