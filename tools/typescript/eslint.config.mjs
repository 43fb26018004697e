import js from "@eslint/js";
import typescript from "typescript-eslint";

export default [
  js.configs.recommended,
  ...typescript.configs.strict,
  {
    rules: {
      "no-undef": "off", // tsc checks that, and knows the globals of Node.js
      "eqeqeq": "error",
      "max-len": ["error", 100],
      "max-lines-per-function": ["error", 70],
      "max-params": ["error", 5],
      "prefer-const": "error",
    },
  },
];
