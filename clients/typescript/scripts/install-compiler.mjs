// `npm install DIRECTORY` builds the package without installing its development dependencies.
import { execSync } from "node:child_process";
import { existsSync } from "node:fs";

if (!existsSync("node_modules/typescript")) {
  execSync("npm ci --prefix . --no-global --include dev --ignore-scripts --no-audit --no-fund", {
    stdio: ["ignore", "ignore", "inherit"],
  });
}
