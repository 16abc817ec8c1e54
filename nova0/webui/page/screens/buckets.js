// Browses the project's S3 buckets. The address is #/buckets/BUCKET/PREFIX/MARKER, with the last two percent-encoded.
import { nova0, send } from "../api.js";
import { attempt } from "../dialog.js";
import { bytes } from "../format.js";
import { t } from "../language.js";
import { useData } from "../live.js";
import { buttonsColumn, Table, timeColumn } from "../table.js";
import { html } from "../view.js";
import { Badge, download, loaded, Screen } from "../widgets.js";

const MAX_DOWNLOAD_BYTES = 1024 ** 3; // The browser holds a download in memory.
const SAME = { nova0: ['eval "$(nova0 aws env)"', "# aws s3 ls"] };

const link = (bucket, ...rest) => `#/buckets/${[bucket, ...rest].map(encodeURIComponent).join("/")}`;
const sizeColumn = () => ({ title: t("Size"), order: (one) => one.size ?? -1, cell: (one) => one.size !== undefined && bytes(one.size) });

async function save(bucket, { key, size }) {
  if (size > MAX_DOWNLOAD_BYTES) throw new Error(t("The web UI downloads at most 1 GiB. Use an S3 client for this object."));
  const answer = await send("GET", `nova0/v1/buckets/${encodeURIComponent(bucket)}/content`, { query: { key } });
  download(key.split("/").at(-1), await answer.blob());
}

function Objects({ bucket, prefix, marker }) {
  const state = useData(["buckets"], () => nova0.get(`/buckets/${encodeURIComponent(bucket)}/objects`, { prefix, marker }), [bucket, prefix, marker]);
  const name = ({ key }) => key.slice(prefix.length);
  const columns = [
    { title: t("Name"), class: "main", order: name, cell: (one) => (one.size === undefined ? html`<a href=${link(bucket, one.key)}>${name(one)}</a>` : name(one)) },
    sizeColumn(),
    timeColumn(t("Modified"), (one) => one.modified_at),
    buttonsColumn((one) => (one.size === undefined ? [] : [[t("Download"), attempt(() => save(bucket, one))]])),
  ];
  const parent = prefix ? link(bucket, prefix.replace(/[^/]*\/?$/, "")) : "#/buckets";
  const empty = { icon: "buckets", title: t("No objects here."), text: t("Upload objects with an S3 client.") };
  function show({ objects, prefixes, next_marker: next }) {
    const rows = [...prefixes.map((key) => ({ key })), ...objects].filter(name).map((one) => ({ ...one, id: one.key }));
    return html`<${Table} label=${t("Objects")} columns=${columns} rows=${rows} empty=${empty} />
      ${next && html`<p><a class="button" href=${link(bucket, prefix, next)}>${t("Next page")}</a></p>`}`;
  }
  return html`<${Screen} title=${`${bucket}/${prefix}`} actions=${html`<a class="button" href=${parent}>${t("Parent")}</a>`} same=${SAME}>${loaded(state, show)}<//>`;
}

function List() {
  const state = useData(["buckets"], async () => (await nova0.get("/buckets")).buckets);
  const columns = [
    { title: t("Name"), class: "main", order: (one) => one.name, cell: (one) => html`<a href=${link(one.name)}>${one.name}</a> ${one.public && html`<${Badge} tone="busy">${t("Public")}<//>`}` },
    { title: t("Objects"), order: (one) => one.objects, cell: (one) => one.objects },
    sizeColumn(),
    timeColumn(t("Created"), (one) => one.created_at),
  ];
  const empty = { icon: "buckets", title: t("No buckets yet."), text: t("A bucket stores files for S3 clients. Run `nova0 aws env` to configure one.") };
  return html`<${Screen} title=${t("Buckets")} same=${SAME}>
    ${loaded(state, (rows) => html`<${Table} label=${t("Buckets")} columns=${columns} rows=${rows} empty=${empty} />`)}
  <//>`;
}

export default function Buckets({ words }) {
  const [bucket, prefix = "", marker = ""] = words.map(decodeURIComponent);
  return bucket ? html`<${Objects} bucket=${bucket} prefix=${prefix} marker=${marker} />` : html`<${List} />`;
}
