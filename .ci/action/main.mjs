import { run } from "./script.mjs";

run("run.sh");
