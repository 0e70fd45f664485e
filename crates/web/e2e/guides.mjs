// The guides whose examples the tests run. `MANUAL` names the directory of another release's pages.
import { readFileSync } from "node:fs";
import { join } from "node:path";

const ROOT = process.env.MANUAL ?? join(import.meta.dirname, "../../..");

/** @param {string} name */
export const readGuide = (name) => readFileSync(join(ROOT, "docs/guides", name), "utf8");
