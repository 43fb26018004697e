// Only tsc reads this file. It fails if index.d.ts does not describe the source.

import * as client from "../src/client.js";
import * as errors from "../src/errors.js";

/** @type {typeof import("../src/index.js")} */
export const declared = { ...client, ...errors };
