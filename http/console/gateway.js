// Recognizes what `callsign gateway` stores for itself, so that the page can show keys, sessions and
// services instead. Other names and keys are the users', whatever characters they contain.

import {getStale, textOf} from "./api.js";

export const NOTE = "\x1f"; // follows a key in the values that have its holder and its parts
export const LIVE = "\x1eservice/";
export const KEPT = "\x1ekept/service/";

const FOLDERS = ["holder/", "kept/", "service/", "service-node/", "session/", "upload/"]
  .map((folder) => `\x1e${folder}`);

const NOTE_TEXT = new RegExp('^\\{("flags":\\d+,"locks":\\d+,"created":\\d+'
  + '(,"session":"(?<session>[0-9a-f-]{36})","ephemeral":(true|false))?'
  + '(,"upload":(?<upload>\\d+),"parts":(?<parts>[1-9]|1[0-6]),"sha256":"[0-9a-f]{64}")?)?\\} *$');

// Returns {session, upload, parts}, or undefined if no gateway can have written this value as a note.
export const parseNote = (value) => NOTE_TEXT.exec(textOf(value))?.groups;

const folderOf = (key) => FOLDERS.find((folder) => key.startsWith(folder));

export const isInternal = (key) => folderOf(key) !== undefined || key === "\x1esweeper";

// Gateways choose random node ids from 2^62 to 2^63-1.
export const isGatewayId = (id) => BigInt(id) >> 62n === 1n;

// The node may be undefined.
export function isOfGateway(node) {
  const attributes = node?.attributes ?? {};
  return ("callsign.spare" in attributes || "consul.internal" in attributes) && isGatewayId(node.node_id);
}

// Whether a gateway's node is a client's session, rather than its lock delay or the gateway's own lease.
export const isSession = ({attributes}) => "consul.node" in attributes && !("consul.internal" in attributes);

// Other clients must not construct cursors, but this page comes from the replica that reads them.
function cursorAfter(folder) {
  const bytes = [1, ...new TextEncoder().encode(`${folder}\u{10FFFF}`)];
  return bytes.map((byte) => byte.toString(16).padStart(2, "0")).join("");
}

// Reads a page of names or values; its `items` are those of the users. The next page begins after
// the internal folder in which this one ends, which may have thousands of records.
export async function getUsersPage(path, query, signal) {
  const page = await getStale(path, query, signal);
  const all = page.entries ?? page.values;
  const keyOf = (item) => item?.name ?? item?.key ?? "";
  const folder = folderOf(keyOf(all.at(-1)));
  if (folder !== undefined && page.next < cursorAfter(folder)) {
    page.next = cursorAfter(folder);
  }
  return {...page, items: all.filter((item) => !isInternal(keyOf(item)))};
}
