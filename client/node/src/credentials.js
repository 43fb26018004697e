// The token and the certificates. Operators replace their files while the program runs.

import { createPrivateKey, X509Certificate } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { createSecureContext } from "node:tls";

import { messageOf } from "./errors.js";
import { badSetting } from "./settings.js";

/** @import { SecureContext } from "node:tls" */
/** @import { Settings } from "./settings.js" */
/** @typedef {(message: string) => void} Warn */

const REFRESH_MS = 1000;

/** The token may be written as a header for curl. @param {string} content */
function parseToken(content) {
  const lines = content.split(/[\r\n]+/).map((line) => line.trim());
  const tokens = lines.filter((line) => line && !line.startsWith("#"))
    .map((line) => line.replace(/^(authorization:\s*)?(bearer\s+)?/i, ""))
    .map((line) => line.replace(/^(["'])(.*)\1$/, "$2"));
  if (!/^[!-~]+$/.test(tokens.join(" "))) throw new Error("the file must contain one token");
  return tokens[0];
}

/** Node.js would silently ignore an incomplete certificate. @param {string} content */
function parseCertificates(content) {
  const blocks = content.match(/-----BEGIN CERTIFICATE-----[^-]*(-----END CERTIFICATE-----)?/g);
  if (!blocks) throw new Error("the file must contain a certificate");
  return blocks.map((block) => new X509Certificate(block).toString()).join("");
}

/** @param {string} content */
function parseKey(content) {
  return createPrivateKey(content).export({ type: "pkcs8", format: "pem" }).toString();
}

/** The last valid content of a file, which must be valid at the start. */
class FollowedFile {
  value = "";
  #path;
  #parse;
  #isFollowed;
  /** @type {string | undefined} */
  #content;
  #hasWarned = false; // about that content

  /** @param {string} path @param {(content: string) => string} parse */
  constructor(path, parse) {
    this.#path = path;
    this.#parse = parse;
    try {
      this.#isFollowed = statSync(path).isFile(); // a pipe can be read only once
      this.#read();
    } catch (error) {
      throw badSetting(`cannot use ${path}: ${messageOf(error)}`);
    }
  }

  /** Returns whether the value has changed. @param {Warn} warn */
  refresh(warn) {
    const former = this.value;
    try {
      if (this.#isFollowed) this.#read();
    } catch (error) {
      if (this.#hasWarned) return false;
      this.#hasWarned = true;
      warn(`keeping the former content of ${this.#path}: ${messageOf(error)}`);
    }
    return this.value !== former;
  }

  #read() {
    const content = readFileSync(this.#path, "utf8").trim(); // also removes a byte order mark
    if (content === this.#content) return;
    this.#content = content;
    this.#hasWarned = false;
    this.value = this.#parse(content);
  }
}

/** @param {string | undefined} path @param {(content: string) => string} parse */
function follow(path, parse) {
  return path ? new FollowedFile(path, parse) : undefined;
}

export class Credentials {
  /** Is replaced when its files change. @type {SecureContext | undefined} */
  context;
  #token;
  #ca;
  #cert;
  #key;
  #warn;
  #refreshedAt = performance.now();

  /** @param {Settings} settings @param {Warn} warn */
  constructor(settings, warn) {
    this.#warn = warn;
    this.#token = follow(settings.tokenFile, parseToken);
    this.#ca = follow(settings.ca, parseCertificates);
    this.#cert = follow(settings.cert, parseCertificates);
    this.#key = follow(settings.key, parseKey);
    try {
      if (this.#ca || this.#cert) this.#loadContext();
    } catch (error) {
      throw badSetting(`cannot use the certificates: ${messageOf(error)}`);
    }
  }

  get token() {
    return this.#token?.value;
  }

  refreshIfDue() {
    if (performance.now() - this.#refreshedAt >= REFRESH_MS) this.refresh();
  }

  refresh() {
    this.#refreshedAt = performance.now();
    this.#token?.refresh(this.#warn);
    const changes = [this.#ca, this.#cert, this.#key].map((file) => file?.refresh(this.#warn));
    try {
      if (changes.includes(true)) this.#loadContext();
    } catch (error) { // the certificate may have been replaced before its key
      this.#warn(`keeping the former certificates: ${messageOf(error)}`);
    }
  }

  #loadContext() {
    const files = { ca: this.#ca?.value, cert: this.#cert?.value, key: this.#key?.value };
    this.context = createSecureContext(files);
  }
}
