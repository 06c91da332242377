import { spawnSync } from "node:child_process";
import { fileURLToPath } from "node:url";

// Runs a script of this folder, and ends with its status. A shell never sees an input as code.
export function run(name) {
  const script = fileURLToPath(new URL(name, import.meta.url));
  // The runner keeps the hyphen of an input, and bash cannot read such a variable.
  const env = { ...process.env, INPUT_KUBERNETES_VERSION: process.env["INPUT_KUBERNETES-VERSION"] ?? "" };
  const ended = spawnSync("bash", [script], { env, stdio: "inherit" });
  if (ended.error) throw ended.error;
  process.exit(ended.status ?? 1);
}
