// Lists and downloads the files in a backup of the whole cloud.
// The address is #/backups/KIND/ID/POINT/PATH, where KIND is server, volume or share, and PATH is percent-encoded.
import { may, nova0, send } from "../api.js";
import { attempt } from "../dialog.js";
import { ago, bytes, date, time } from "../format.js";
import { t } from "../language.js";
import { useData } from "../live.js";
import { buttonsColumn, Table, timeColumn } from "../table.js";
import { html } from "../view.js";
import { download, loaded, Screen } from "../widgets.js";

const MAX_DOWNLOAD_BYTES = 1024 ** 3; // The browser holds a download in memory.
const SAME = { nova0: ["# nova0 backup files SERVER PATH", "# nova0 backup fetch SERVER PATH"] };

export const filesLink = (kind, id, ...rest) => `#/backups/${[kind, id, ...rest].map(encodeURIComponent).join("/")}`;
export const filesAction = (label, ...words) => [label, () => (location.hash = filesLink(...words))];

async function save(point, path, name) {
  const answer = await send("GET", `nova0/v1/restore-points/${encodeURIComponent(point)}/content`, { query: { path } });
  const [reader, parts] = [answer.body.getReader(), []];
  for (let size = Number(answer.headers.get("Content-Length")), received = 0, part; !(part = await reader.read()).done; ) {
    if (Math.max(size, (received += part.value.length)) > MAX_DOWNLOAD_BYTES) {
      reader.cancel();
      throw new Error(t("The web UI downloads at most 1 GiB. Use `nova0 backup fetch` for this."));
    }
    parts.push(part.value);
  }
  download(answer.headers.has("Content-Length") ? name : `${name}.tar`, new Blob(parts));
}

function Files({ kind, id, point, path }) {
  const state = useData([], () => nova0.get(`/restore-points/${encodeURIComponent(point)}/files`, { path }), [point, path]);
  const saved = useData([], () => nova0.list("/restore-points", "restore_points", { [`${kind}_id`]: id }), [kind, id]).data?.find((one) => one.id === point);
  const below = (one) => (state.data?.kind === "directory" ? `${path.replace(/\/$/, "")}/${one.name}` : path);
  const label = (one) => (one.kind === "symlink" ? `${one.name} → ${one.target}` : one.name);
  const columns = [
    { title: t("Name"), class: "main", order: label, text: label, cell: (one) => (["directory", "symlink"].includes(one.kind) ? html`<a href=${filesLink(kind, id, point, below(one))}>${label(one)}</a>` : one.name) },
    { title: t("Size"), order: (one) => (one.kind === "file" ? one.size : -1), cell: (one) => one.kind === "file" && bytes(one.size) },
    timeColumn(t("Modified"), (one) => one.modified_at),
    buttonsColumn((one) => (["file", "directory"].includes(one.kind) ? [[t("Download"), attempt(() => save(point, below(one), one.name))]] : [])),
  ];
  const parent = path === "/" ? filesLink(kind, id) : filesLink(kind, id, point, path.replace(/\/[^/]*\/?$/, "") || "/");
  return html`<${Screen} title=${t("Files in the backup: {path}", { path })} about=${saved && `${saved[`${kind}_name`]}, ${time(saved.created_at)}`} actions=${html`<a class="button" href=${parent}>${t("Parent")}</a>`} same=${SAME}>
    ${!state.data && !state.error && html`<p class="note">${t("Opening a disk of a backup can take a minute.")}</p>`}
    ${loaded(state, ({ files, notes }) => html`${notes.map((one) => html`<p class="note">${one}</p>`)}
      <${Table} label=${t("Files")} columns=${columns} rows=${files.map((one) => ({ ...one, id: one.name }))} empty=${{ title: t("This directory is empty.") }} />`)}
  <//>`;
}

function Points({ kind, id }) {
  const state = useData(["backup_plans"], () => nova0.list("/restore-points", "restore_points", { [`${kind}_id`]: id }), [kind, id]);
  const columns = [
    { title: t("Created"), class: "main", order: (one) => date(one.created_at), cell: (one) => html`${time(one.created_at)} <small>${ago(one.created_at)}</small>` },
    { title: t("Name"), cell: (one) => one[`${kind}_name`] },
    may("member") && buttonsColumn((one) => [filesAction(t("Files"), kind, id, one.id)]),
  ];
  return html`<${Screen} title=${t("Restore points")} same=${SAME}>
    ${loaded(state, (rows) => html`<${Table} label=${t("Restore points")} columns=${columns} rows=${rows} empty=${{ icon: "backups", title: t("No backup of the whole cloud contains this.") }} />`)}
  <//>`;
}

export function BackupFiles({ words }) {
  const [kind, id, point, path] = words.map(decodeURIComponent);
  return point ? html`<${Files} kind=${kind} id=${id} point=${point} path=${path || "/"} />` : html`<${Points} kind=${kind} id=${id} />`;
}
