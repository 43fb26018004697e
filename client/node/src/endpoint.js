// The connections to one replica.

import http from "node:http";
import https from "node:https";

import { hostOf } from "./settings.js";

/** @import { SecureContext } from "node:tls" */
/** @import { Credentials } from "./credentials.js" */

/** The sockets that have finished their handshakes. Nothing was sent on any other. */
const established = new WeakSet();

/** @param {boolean} isSecure @param {SecureContext | undefined} secureContext */
function createAgent(isSecure, secureContext) {
  const agent = isSecure
    ? new https.Agent({ keepAlive: true, secureContext })
    : new http.Agent({ keepAlive: true });
  agent.getName = () => "replica"; // it serves only one, and the usual name is slow to build
  const connect = agent.createConnection.bind(agent);
  agent.createConnection = (options, callback) => {
    const socket = connect(options, callback);
    socket?.once(isSecure ? "secureConnect" : "connect", () => established.add(socket));
    return socket;
  };
  return agent;
}

/** @param {http.ClientRequest} outgoing */
export function mayHaveArrived(outgoing) {
  return outgoing.socket !== null && established.has(outgoing.socket);
}

export class Endpoint {
  #authority;
  #host;
  #port;
  #protocol;
  #credentials;
  #context;
  #agent;

  /** @param {URL} url @param {Credentials} credentials */
  constructor(url, credentials) {
    this.url = url.origin;
    this.#authority = url.host;
    this.#host = hostOf(url);
    this.#protocol = url.protocol;
    this.#port = Number(url.port || (this.#isSecure() ? 443 : 80));
    this.#credentials = credentials;
    this.#context = credentials.context;
    this.#agent = createAgent(this.#isSecure(), this.#context);
  }

  /**
   * Begins a request, which the caller must end.
   * @param {string} method @param {string} path
   * @param {string[]} headers names and values in turn
   */
  open(method, path, headers) {
    this.#followCredentials();
    const all = ["Host", this.#authority, ...headers];
    const token = this.#credentials.token;
    if (token) all.push("Authorization", `Bearer ${token}`);
    return http.request({
      agent: this.#agent,
      protocol: this.#protocol,
      host: this.#host,
      port: this.#port,
      method,
      path,
      headers: all,
    });
  }

  /** After a silence, the other connections may be dead too. */
  closeIdleConnections() {
    for (const socket of Object.values(this.#agent.freeSockets).flat()) socket?.destroy();
  }

  close() {
    this.#agent.destroy();
  }

  #isSecure() {
    return this.#protocol === "https:";
  }

  // An open connection would outlast the trust in its CA.
  #followCredentials() {
    this.#credentials.refreshIfDue();
    if (this.#context === this.#credentials.context) return;
    this.#context = this.#credentials.context;
    this.#agent.destroy();
    this.#agent = createAgent(this.#isSecure(), this.#context);
  }
}
