// The requests for leases and locks, and the attributes of a lease.

import { Buffer } from "node:buffer";
import { randomInt } from "node:crypto";
import { hostname } from "node:os";
import process from "node:process";

import { toNumber, toText } from "./json.js";

/** @import { Json } from "./json.js" */
/** @import { Request } from "./requests.js" */
/** @import { Response } from "./response.js" */
/** @typedef {{ ttl: number, address?: string, attributes: Record<string, string> }} Terms */
/** @typedef {{ lost: number, tokens: bigint }} Summary of the tickets of a node */
/** @typedef {ReturnType<typeof parseRenewal>} Renewal */

export const DEFAULT_TTL_MS = 10_000;
export const HEARTBEATS_PER_TTL = 5;

const ATTRIBUTES_MAX = 16;
const ATTRIBUTES_BYTES_MAX = 1024;
const ATTRIBUTE_BYTES_MAX = 256;
const DECIMAL = /^(0|[1-9]\d{0,19})$/;

/** Returns 53 bits, which all tools show exactly. */
export function randomId() {
  return (BigInt(randomInt(1, 2 ** 21)) << 32n) | BigInt(randomInt(2 ** 32));
}

/** Adds the host and the pid, unless they do not fit. @param {Record<string, string>} own */
export function withIdentity(own) {
  const given = process.env.CALLSIGN_HOLDER_HOST ?? "";
  const host = /^[!-~]{1,128}$/.test(given) ? given : hostname();
  const all = { "callsign.host": host, "callsign.pid": String(process.pid), ...own };
  const pairs = Object.entries(all);
  const bytes = Buffer.byteLength(pairs.flat().join(""));
  return pairs.length <= ATTRIBUTES_MAX && bytes <= ATTRIBUTES_BYTES_MAX ? all : own;
}

/** Returns the value of callsign.parent if this process is a job of `callsign run`. */
export function inheritedLock() {
  const { CALLSIGN_LOCK_ENV: envId = "", CALLSIGN_REVISION: token = "" } = process.env;
  const name = process.env.CALLSIGN_LOCK ?? "";
  const isUtf8 = !name.includes("\ufffd"); // Node.js has replaced invalid bytes
  if (!DECIMAL.test(envId) || !DECIMAL.test(token) || !name || !isUtf8) return undefined;
  const parent = `${envId}:${token}:${name}`;
  const { read } = new TextEncoder().encodeInto(parent, new Uint8Array(ATTRIBUTE_BYTES_MAX));
  return parent.slice(0, read);
}

/** @param {Json} json @returns {Summary} */
function toSummary(json) {
  return { lost: toNumber(json.lost), tokens: BigInt(json.tokens) };
}

/** @param {Response} response */
function parseRenewal(response) {
  const json = response.json();
  const revision = response.headers["callsign-revision"];
  return {
    ttl: toNumber(json.ttl_ms),
    sentAt: response.sentAt,
    revision: revision === undefined ? undefined : BigInt(toText(revision)),
    incarnation: BigInt(json.incarnation ?? 0),
    namesChanged: String(json.names_changed ?? ""),
    summary: toSummary(json.locks ?? { lost: 0, tokens: 0 }),
  };
}

/** @param {Response} response @returns {{ state: string, token: bigint, code: string }} */
function parseTicket(response) {
  const [{ state, token, code = "" }] = response.json().acquire;
  return { state: toText(state), token: state === "held" ? BigInt(token) : 0n, code };
}

/** @param {Response} response */
function parsePoll(response) {
  const { after, more, summary } = response.json();
  return { after: BigInt(after), summary: more ? undefined : toSummary(summary) };
}

/** @param {bigint} nodeId @param {Terms} terms @returns {Request<Renewal>} */
export function takeLease(nodeId, { ttl, address, attributes }, incarnates = false) {
  const path = `/api/nodes/${nodeId}${incarnates ? "?incarnation=new" : ""}`;
  const body = JSON.stringify({ ttl_ms: ttl, address, attributes });
  return { method: "PUT", path, parse: parseRenewal, body, isWrite: true, isVital: true };
}

/** @param {bigint} nodeId @param {bigint} [incarnation] @returns {Request<Renewal>} */
export function heartbeat(nodeId, incarnation) {
  const path = `/api/nodes/${nodeId}/heartbeat${incarnation ? `?incarnation=${incarnation}` : ""}`;
  return { method: "POST", path, parse: parseRenewal, isVital: true };
}

/** A restore gives all names this revision too. @param {bigint} nodeId */
export function readRevision(nodeId) {
  const parse = (/** @type {Response} */ response) => BigInt(response.json().revision);
  return { method: "GET", path: `/api/nodes/${nodeId}`, parse };
}

/** @param {bigint} nodeId @param {string[]} [headers] @returns {Request<number>} */
export function revokeLease(nodeId, headers) {
  const parse = (/** @type {Response} */ response) => toNumber(response.json().removed);
  const path = `/api/nodes/${nodeId}`;
  return { method: "DELETE", path, parse, headers, isWrite: true, isVital: true };
}

/**
 * A repetition finds the same ticket.
 * @param {{ envId: bigint, name: string, nodeId: bigint, processId: bigint }} ticket
 * @param {number} waitS
 */
export function acquire({ envId, name, nodeId, processId }, waitS) {
  const item = { name, process_id: String(processId) };
  const body = JSON.stringify({ node_id: String(nodeId), acquire: [item] });
  const path = `/api/locks?env_id=${envId}&wait=${waitS}`;
  return { method: "POST", path, parse: parseTicket, body, waitS, isVital: true };
}

/** @param {bigint} nodeId @param {bigint} after @param {number} waitS */
export function pollTickets(nodeId, after, waitS) {
  const path = `/api/nodes/${nodeId}/locks?after=${after}&wait=${waitS}`;
  return { method: "GET", path, parse: parsePoll, waitS, isVital: true };
}
