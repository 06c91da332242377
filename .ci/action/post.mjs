import { run } from "./script.mjs";

run("post.sh");
