// Where the cluster is, and how to authenticate: from options and variables.

import { BlockList, isIPv6 } from "node:net";
import process from "node:process";

import { ConfigError } from "./errors.js";

/** @import { ClientOptions } from "./index.js" */
/** @typedef {ReturnType<typeof readSettings>} Settings */

const DEFAULT_ENDPOINT = "127.0.0.1:8101";
const DEFAULT_TIMEOUT_MS = 5000;
const TIMEOUT_MAX_MS = 300_000; // half of the time for which the cluster remembers a write
const ENDPOINT = /^(https?:\/\/)?(?!\d+$)[^/@?#\\\s]+\/*$/i;

const LOOPBACK = new BlockList();
LOOPBACK.addSubnet("127.0.0.0", 8);
LOOPBACK.addAddress("0.0.0.0");
LOOPBACK.addSubnet("::", 127, "ipv6");

/** @param {string} message */
export function badSetting(message) {
  return new ConfigError("bad_setting", message);
}

/** @param {string} name */
function variable(name) {
  return process.env[`CALLSIGN_${name}`] || undefined;
}

// `callsign run` puts its settings into CALLSIGN_LOCK_X, and copies CALLSIGN_X to CALLSIGN_OUTER_X.
/** @param {string} name */
function hasJobChanged(name) {
  return variable(name) !== variable(`OUTER_${name}`);
}

/** @param {string} name */
function variableOfJob(name) {
  return variable(hasJobChanged(name) ? name : `LOCK_${name}`);
}

/** Returns the function that reads the settings which the options lack. */
function chooseVariables() {
  const hasChosen = hasJobChanged("ENDPOINTS") || hasJobChanged("PROFILE");
  if (variable("LOCK_ENDPOINTS") && !hasChosen) return variableOfJob;
  if (variable("PROFILE")) {
    throw badSetting("this client reads no profiles: set CALLSIGN_ENDPOINTS, not CALLSIGN_PROFILE");
  }
  return variable;
}

/** @param {string} text */
function parseSwitch(text) {
  if (/^(yes|true|on|1)$/i.test(text)) return true;
  if (/^(no|false|off|0)$/i.test(text)) return false;
  throw badSetting("CALLSIGN_INSECURE_TOKEN must be yes or no");
}

/** @param {string} text @param {string} scheme */
function parseEndpoint(text, scheme) {
  const url = URL.parse(text.includes("://") ? text : `${scheme}://${text}`);
  // The message omits the text, which may have a password.
  if (!url || !ENDPOINT.test(text)) throw badSetting("an endpoint must be [SCHEME://]HOST:PORT");
  return url;
}

/** Returns the host without the brackets of IPv6. @param {URL} url */
export function hostOf(url) {
  return url.hostname.replace(/^\[|\]$/g, "");
}

/** @param {URL} url */
function keepsTokenSecret(url) {
  const host = hostOf(url);
  if (url.protocol === "https:" || host === "localhost") return true;
  return LOOPBACK.check(host, isIPv6(host) ? "ipv6" : "ipv4");
}

/** @param {ClientOptions} options */
export function readSettings(options) {
  const read = options.endpoints === undefined ? chooseVariables() : variable;
  const {
    endpoints = read("ENDPOINTS") ?? DEFAULT_ENDPOINT,
    tokenFile = read("TOKEN_FILE"),
    ca = read("CA"),
    cert = read("CERT"),
    key = read("KEY"),
    insecureToken = parseSwitch(read("INSECURE_TOKEN") ?? "no"),
    timeout = DEFAULT_TIMEOUT_MS,
  } = options;

  const texts = typeof endpoints === "string" ? endpoints.split(/[\s,]+/) : endpoints;
  const scheme = ca || cert ? "https" : "http";
  const urls = texts.filter(Boolean).map((text) => parseEndpoint(text, scheme));
  if (urls.length === 0) throw badSetting("at least one endpoint is needed");
  if (tokenFile && !insecureToken && !urls.every(keepsTokenSecret)) {
    throw badSetting("the token would be sent without TLS: use https, " +
      "or set CALLSIGN_INSECURE_TOKEN=yes");
  }
  if (key && !cert) throw badSetting("a key needs a certificate");
  if (!(timeout > 0 && timeout <= TIMEOUT_MAX_MS)) {
    throw badSetting(`the timeout must be above 0, and at most ${TIMEOUT_MAX_MS} ms`);
  }
  return { urls, tokenFile, ca, cert, key: key ?? cert, timeout };
}
