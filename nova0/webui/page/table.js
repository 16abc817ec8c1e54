// Tables with search, sorting, row actions and an empty state.
import { date, time } from "./format.js";
import { Icon } from "./icons.js";
import { t } from "./language.js";
import { html, isPhone, useLayoutEffect, useRef, useState } from "./view.js";
import { Empty, Menu } from "./widgets.js";

const ROW_PX = 48; // The row height in page.css.
const BELOW_PX = 24; // In a long table, each cell below a row adds this height.
const MAX_DRAWN_ROWS = 60; // A longer table draws only the visible rows.
const SPARE_ROWS = 6; // The rows that are drawn above and below the visible ones.
const MAX_ROWS_WITHOUT_SEARCH = 5; // This applies to brief tables.
const collator = new Intl.Collator("en", { numeric: true, sensitivity: "base" });

function textOf(node) {
  if (Array.isArray(node)) return node.map(textOf).join(" ");
  if (node == null || typeof node === "boolean") return "";
  return typeof node === "object" ? textOf(node.props?.children) : String(node);
}

const hasData = (column) => !["tick", "actions"].includes(column.class);
const cellText = (column, row) => column.text?.(row) ?? textOf(column.cell(row));

function filtered(rows, columns, search, keywords) {
  const words = search.toLowerCase().split(/\s+/).filter(Boolean);
  if (!words.length) return rows;
  return rows.filter((row) => {
    const text = [...columns.filter(hasData).map((column) => cellText(column, row)), ...keywords(row)].join(" ").toLowerCase();
    return words.every((word) => text.includes(word));
  });
}

function sorted(rows, column, isDescending) {
  if (!column) return rows;
  const compare = column.order ? (a, b) => a - b : collator.compare;
  const keyed = rows.map((row) => [column.order ? Number(column.order(row) ?? -1) : cellText(column, row), row]);
  return keyed.sort(([a], [b]) => (isDescending ? compare(b, a) : compare(a, b))).map(([, row]) => row);
}

/**
 * Each column is {title, cell(row), class}, and falsy columns are omitted. The class "wide" is hidden on a phone,
 * and "wider" also on a small laptop. On a phone, a column with `isBelow` gets a line of its own below each row, across the whole table.
 * `text(row)` gives the text of a cell that is a component, and `order(row)` gives a number to sort by.
 * `toolbar` and a column's `title` may be functions of the rows that match the search.
 * `empty` holds the properties of `Empty`. A `compact` table belongs inside a card or a dialog, and a `brief` one is
 * a compact table that has a search field only when it is long.
 */
export function Table({ label, columns, rows: all, empty, brief, compact = brief, toolbar, keywords = () => [] }) {
  const box = useRef();
  const [top, setTop] = useState(0);
  const [search, setSearch] = useState("");
  const [sort, setSort] = useState({});
  const shown = columns.filter(Boolean);
  const rows = sorted(filtered(all, shown, search, keywords), shown[sort.at], sort.isDescending);
  const below = isPhone.use() ? shown.filter((column) => column.isBelow) : [];
  const beside = shown.filter((column) => !below.includes(column));
  const rowPx = ROW_PX + below.length * BELOW_PX;
  const scrolled = () => setTop(Math.floor((box.current?.scrollTop ?? 0) / rowPx));
  useLayoutEffect(scrolled, [rows.length]);
  if (!all.length && !search) return html`<${Empty} compact=${compact} ...${empty ?? { title: t("Nothing yet.") }} />`;

  const isLong = rows.length > MAX_DRAWN_ROWS;
  const count = isLong ? Math.ceil(innerHeight / rowPx) + 2 * SPARE_ROWS : rows.length;
  const first = Math.max(Math.min(top - SPARE_ROWS, rows.length - count), 0);
  const gap = (hidden) => hidden > 0 && html`<tr aria-hidden="true" style=${{ height: `${hidden * rowPx}px` }}></tr>`;
  function heading(column) {
    const at = shown.indexOf(column);
    if (!hasData(column)) return html`<th class=${column.class}>${column.title.call?.(null, rows) ?? column.title}</th>`;
    const isSorted = sort.at === at;
    return html`<th class=${column.class} aria-sort=${isSorted ? (sort.isDescending ? "descending" : "ascending") : null}>
      <button type="button" onClick=${() => setSort({ at, isDescending: isSorted && !sort.isDescending })}>${column.title}</button>
    </th>`;
  }
  function lines(row, at) {
    const [key, index] = [row.id ?? row.name ?? at, at * (1 + below.length) + 2];
    const span = beside.filter((column) => !["wide", "wider"].includes(column.class)).length;
    return [
      html`<tr key=${key} aria-rowindex=${index}>${beside.map((column) => html`<td class=${column.class}>${column.cell(row, compact)}</td>`)}</tr>`,
      ...below.map((column, line) => (isLong || cellText(column, row)) && html`<tr key=${`${key} ${line}`} aria-rowindex=${index + line + 1}>
        <td class="below" colspan=${span}><span class="unseen">${column.title}: </span>${column.cell(row, compact)}</td>
      </tr>`),
    ];
  }
  return html`<div class="list ${compact ? "compact" : ""}">
    ${(!brief || search || all.length > MAX_ROWS_WITHOUT_SEARCH) && html`<div class="toolbar">
      <label class="search"><${Icon} name="search" />
        <input type="search" aria-label=${t("Search {list}", { list: label })} placeholder=${t("Search")} value=${search} onInput=${(event) => setSearch(event.target.value)} />
      </label>
      <small>${t("{shown} of {all}", { shown: rows.length, all: all.length })}</small>
      ${toolbar?.(rows)}
    </div>`}
    ${rows.length ? html`<div class="table ${isLong ? "long" : ""}" ref=${box} onScroll=${scrolled} tabindex="0" role="group" aria-label=${label}>
      <table aria-rowcount=${rows.length * (1 + below.length) + 1}>
        <thead><tr aria-rowindex="1">${beside.map(heading)}</tr></thead>
        <tbody>
          ${gap(first)}
          ${rows.slice(first, first + count).flatMap((row, at) => lines(row, first + at))}
          ${gap(rows.length - first - count)}
        </tbody>
      </table>
    </div>` : html`<${Empty} compact title=${t("Nothing matches.")} />`}
  </div>`;
}

function RowActions({ actions, compact }) {
  const room = isPhone.use() ? 0 : compact ? 1 : 3;
  const inline = actions.length <= room ? actions : actions.slice(0, Math.max(room - 1, 0));
  return html`<div class="buttons">
    ${inline.map(([label, run, tone]) => html`<button key=${label} class=${tone} onClick=${run}>${label}</button>`)}
    <${Menu} label=${t("More actions")} icon="more" items=${actions.slice(inline.length)} />
  </div>`;
}

/** Returns the column with a row's actions. `of(row)` returns [label, run, CSS class] or something falsy for each. */
export const buttonsColumn = (of) => ({
  title: html`<span class="unseen">${t("Actions")}</span>`,
  class: "actions",
  cell: (row, compact) => html`<${RowActions} actions=${of(row).filter(Boolean)} compact=${compact} />`,
});

/** Returns a column that keeps all of a row's actions in a menu. They are computed only when the menu opens. */
export const menuColumn = (of) => ({
  ...buttonsColumn(of),
  cell: (row) => html`<div class="buttons"><${Menu} label=${t("More actions")} icon="more" items=${() => of(row)} /></div>`,
});

export const timeColumn = (title, of, style = "wide") => ({ title, class: style, cell: (row) => time(of(row)), order: (row) => of(row) && date(of(row)) });
