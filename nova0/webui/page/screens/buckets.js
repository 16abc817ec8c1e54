// Manages the project's S3 buckets. The address is #/buckets/BUCKET/PREFIX/MARKER, with the last two percent-encoded.
import { address, may, nova0, send } from "../api.js";
import { ask, attempt, confirmDelete, toast } from "../dialog.js";
import { bytes } from "../format.js";
import { t } from "../language.js";
import { holding, useData } from "../live.js";
import { buttonsColumn, Table, timeColumn } from "../table.js";
import { Drop, sendFile } from "../uploads.js";
import { html } from "../view.js";
import { Badge, download, loaded, Screen } from "../widgets.js";

const MAX_DOWNLOAD_BYTES = 1024 ** 3; // The browser holds a download in memory.
const SAME = { nova0: ['eval "$(nova0 aws env)"', "# aws s3 ls"] };

const link = (bucket, ...rest) => `#/buckets/${[bucket, ...rest].map(encodeURIComponent).join("/")}`;
const pathOf = (bucket) => `/buckets/${encodeURIComponent(bucket)}`;
const sizeColumn = () => ({ title: t("Size"), order: (one) => one.size ?? -1, cell: (one) => one.size !== undefined && bytes(one.size) });

async function save(bucket, { key, size }) {
  if (size > MAX_DOWNLOAD_BYTES) throw new Error(t("The web UI downloads at most 1 GiB. Use an S3 client for this object."));
  const answer = await send("GET", `nova0/v1/buckets/${encodeURIComponent(bucket)}/content`, { query: { key } });
  download(key.split("/").at(-1), await answer.blob());
}

const upload = (bucket, prefix, files) => holding(async () => {
  for (const file of files) {
    const url = address(`nova0/v1${pathOf(bucket)}/content`, { key: prefix + file.name });
    await attempt(async () => (await sendFile(url, file)) && toast(t("{name} was uploaded.", file)))();
  }
});

function create() {
  ask({
    title: t("Create a bucket"),
    fields: [{ name: "name", label: t("Name"), hint: t("Use 3 to 63 lowercase letters, digits, dots and hyphens.") }],
    run: (values) => nova0.post("/buckets", values),
  });
}

const removeBucket = ({ name }) => confirmDelete(t("Delete this bucket?"), name, () => nova0.delete(pathOf(name)));
const emptyBucket = ({ name }) => confirmDelete(t("Permanently delete all objects in this bucket, with all their versions?"), name, () => nova0.delete(`${pathOf(name)}/objects`));
const removeObject = (bucket, { key }) => confirmDelete(t("Delete this object?"), `${bucket}/${key}`, () => nova0.delete(`${pathOf(bucket)}/content`, { key }));

function Objects({ bucket, prefix, marker }) {
  const state = useData(["buckets"], () => nova0.get(`/buckets/${encodeURIComponent(bucket)}/objects`, { prefix, marker }), [bucket, prefix, marker]);
  const name = ({ key }) => key.slice(prefix.length) || "."; // Some clients store an empty object for a directory.
  const columns = [
    { title: t("Name"), class: "main", order: name, cell: (one) => (one.size === undefined ? html`<a href=${link(bucket, one.key)}>${name(one)}</a>` : name(one)) },
    sizeColumn(),
    timeColumn(t("Modified"), (one) => one.modified_at),
    buttonsColumn((one) => (one.size === undefined ? [] : [[t("Download"), attempt(() => save(bucket, one))], may("member") && [t("Delete"), () => removeObject(bucket, one), "destructive"]])),
  ];
  const parent = prefix ? link(bucket, prefix.replace(/[^/]*\/?$/, "")) : "#/buckets";
  const empty = { icon: "buckets", title: t("No objects here.") };
  function show({ objects, prefixes, next_marker: next }) {
    const rows = [...prefixes.map((key) => ({ key })), ...objects].map((one) => ({ ...one, id: one.key }));
    return html`<${Table} label=${t("Objects")} columns=${columns} rows=${rows} empty=${empty} />
      ${next && html`<p><a class="button" href=${link(bucket, prefix, next)}>${t("Next page")}</a></p>`}`;
  }
  return html`<${Screen} title=${`${bucket}/${prefix}`} actions=${html`<a class="button" href=${parent}>${t("Parent")}</a>`} same=${SAME}>
    ${may("member") && html`<${Drop} text=${t("Drop files here, or")} upload=${(files) => upload(bucket, prefix, files)} />`}
    ${loaded(state, show)}
  <//>`;
}

function List() {
  const state = useData(["buckets"], async () => (await nova0.get("/buckets")).buckets);
  const columns = [
    { title: t("Name"), class: "main", order: (one) => one.name, cell: (one) => html`<a href=${link(one.name)}>${one.name}</a> ${one.public && html`<${Badge} tone="busy">${t("Public")}<//>`} ${one.versioning && html`<${Badge}>${t("Versioned")}<//>`}` },
    { title: t("Objects"), order: (one) => one.objects, cell: (one) => one.objects },
    sizeColumn(),
    timeColumn(t("Created"), (one) => one.created_at),
    may("member") && buttonsColumn((one) => [one.objects > 0 && [t("Empty"), () => emptyBucket(one), "destructive"], [t("Delete"), () => removeBucket(one), "destructive"]]),
  ];
  const empty = { icon: "buckets", title: t("No buckets yet."), text: t("A bucket stores files. Upload them here, or with an S3 client and an access key.") };
  const actions = html`<a class="button" href="#/keys">${t("AWS access keys")}</a>${may("member") && html`<button class="primary" onClick=${create}>${t("Create a bucket")}</button>`}`;
  return html`<${Screen} title=${t("Buckets")} actions=${actions} same=${SAME}>
    ${loaded(state, (rows) => html`<${Table} label=${t("Buckets")} columns=${columns} rows=${rows} empty=${empty} />`)}
  <//>`;
}

export default function Buckets({ words }) {
  const [bucket, prefix = "", marker = ""] = words.map(decodeURIComponent);
  return bucket ? html`<${Objects} bucket=${bucket} prefix=${prefix} marker=${marker} />` : html`<${List} />`;
}
