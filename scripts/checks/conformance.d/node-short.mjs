// The short program of team.py, with the Node.js client.
import { open } from "../../../clients/javascript/daemon/index.js";
import { takeSteps } from "./short-steps.mjs";

const [home, text, ...steps] = process.argv.slice(2);
console.log(await takeSteps(await open(home, { program: process.env.PROGRAM }), text, steps));
