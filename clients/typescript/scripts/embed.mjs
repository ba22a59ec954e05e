// Brings the repository's SQL files and licences into the package. The SQL becomes a module, so that bundlers keep it.
import { copyFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";

const repository = new URL("../../../", import.meta.url);
const dist = new URL("../dist/", import.meta.url);
const generated = new URL("../src/generated/", import.meta.url);

/** @param {string} path */
function readScript(path) {
  // Git can convert the line endings, and the installer splits a script at its empty lines.
  return readFileSync(new URL(`sql/${path}`, repository), "utf8").replaceAll("\r\n", "\n");
}

/** @param {string} server */
function scriptsOf(server) {
  return { install: readScript(`${server}/install.sql`), uninstall: readScript(`${server}/uninstall.sql`) };
}

const servers = ["postgres", "mysql", "mariadb", "sqlite"];
const scripts = Object.fromEntries(servers.map((server) => [server, scriptsOf(server)]));
mkdirSync(generated, { recursive: true });
writeFileSync(new URL("sql.ts", generated), `export const SCRIPTS = ${JSON.stringify(scripts, null, 2)};\n`);

rmSync(dist, { recursive: true, force: true });
mkdirSync(new URL("esm", dist), { recursive: true });
writeFileSync(new URL("esm/package.json", dist), JSON.stringify({ type: "module", sideEffects: false }));
for (const licence of ["LICENSE-APACHE", "LICENSE-MIT"]) {
  copyFileSync(new URL(licence, repository), new URL(licence, dist));
}
