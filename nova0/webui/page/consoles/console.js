// The frame around a server's screen or serial console. What draws them is loaded only now.
import { address, compute, nova0 } from "../api.js";
import { ask, attempt } from "../dialog.js";
import { t } from "../language.js";
import { holding } from "../live.js";
import { isOci, supports } from "../screens/server/drivers.js";
import { html, stored, useEffect, useRef, useState } from "../view.js";
import { Empty } from "../widgets.js";
import { LAYOUTS } from "./layouts.js";

const WITH_CONSOLES = ["ACTIVE", "PAUSED", "RESCUE", "VERIFY_RESIZE", "REBOOT", "PASSWORD"];
const TRIES = 4; // after a connection has ended, before the user is left to ask
const KINDS = { screen: { protocol: "vnc", type: "novnc" }, serial: { protocol: "serial", type: "serial" } };
const layout = stored("localStorage", "keyboard", "");

/** Of the address that the API gives only the token is taken: the proxy is beside the page. */
async function socketAddress(server, kind) {
  const given = kind === "shell" ? await nova0.post(`/servers/${server.id}/shell`)
    : (await compute.post(`/servers/${server.id}/remote-consoles`, { remote_console: KINDS[kind] })).remote_console;
  const token = /token(?:=|%3D)([\w-]+)/.exec(given.url)[1];
  return address("nova0/v1/console/websocket", { token }).href.replace(/^http/, "ws");
}

export function Console({ server, kind: tab, cell }) {
  // An OCI container's serial console is a shell too, but it has no window size. Only a cell offers nothing else.
  const kind = isOci(server) && !cell ? "shell" : tab;
  const [frame, display, opened, failures] = [useRef(), useRef(), useRef(), useRef(0)];
  const [round, setRound] = useState(0);
  const [{ phase, why }, setState] = useState({ phase: "connecting" });
  const runs = WITH_CONSOLES.includes(server.status);
  useEffect(() => {
    if (!runs) return;
    let shown = true;
    let timer;
    function ended(reason, isFinal) {
      if (!shown) return;
      setState({ phase: "ended", why: reason || t("The connection was closed.") });
      if (!isFinal && ++failures.current <= TRIES) timer = setTimeout(() => setRound(round + 1), 1000 * failures.current);
    }
    function connected() {
      setState({ phase: "connected" });
      if (document.activeElement.closest("input, select, dialog") === null) opened.current.focus();
      timer = setTimeout(() => (failures.current = 0), 10_000);
    }
    setState({ phase: "connecting" });
    Promise.all([import(kind === "screen" ? "./screen.js" : "./serial.js"), socketAddress(server, kind)])
      .then(async ([module, url]) => {
        const options = { url, server, layout, connected, isShell: kind === "shell", ended: (...how) => (clearTimeout(timer), ended(...how)) };
        const open = await module.prepare(options);
        if (shown) opened.current = open(display.current);
      })
      .catch((error) => ended(error.message));
    return () => {
      shown = false;
      clearTimeout(timer);
      opened.current?.close();
      opened.current = null;
    };
  }, [runs, round, kind]);
  if (!runs) return html`<${Empty} icon="terminal" title=${t("The console opens when the server is running.")} />`;

  const isOpen = phase === "connected";
  const then = (work) => attempt(async () => {
    await work();
    opened.current?.focus();
  });
  const paste = () => ask({
    title: t("Paste text"),
    fields: [{ name: "text", label: t("Text to type into the server"), type: "textarea" }],
    confirm: t("Type"),
    run({ text }) {
      const typing = opened.current.type(text.replaceAll("\r\n", "\n"));
      holding(() => typing);
      setTimeout(() => opened.current?.focus(), 50);
    },
  });
  function leave(event) {
    if (!(event.ctrlKey && event.code === "BracketRight")) return;
    event.preventDefault();
    event.stopPropagation();
    frame.current.querySelector("button:enabled").focus();
  }
  return html`<div class="console" ref=${frame}>
    <div class="heading">
      <span class="connection ${{ connected: "live", ended: "offline" }[phase] ?? ""}" role="status">
        ${why ?? (isOpen ? t("Connected. Press Ctrl-] to release the keyboard.") : t("Connecting"))}
      </span>
      <div class="buttons">
        ${phase === "ended" && html`<button onClick=${() => setRound(round + 1)}>${t("Reconnect")}</button>`}
        <button disabled=${!isOpen} onClick=${paste}>${t("Paste text")}</button>
        ${kind === "screen" ? html`<button disabled=${!isOpen} onClick=${then(() => opened.current.ctrlAltDel())}>Ctrl-Alt-Del</button>
          <select aria-label=${t("The guest's keyboard layout")} value=${layout.value} onChange=${(event) => layout.set(event.target.value)}>
            <option value="">${t("Guest layout: same as my keyboard")}</option>
            ${Object.keys(LAYOUTS).map((name) => html`<option value=${name}>${t("Guest layout: {name}", { name })}</option>`)}
          </select>` : kind === "serial" && html`<button disabled=${!isOpen} onClick=${then(() => opened.current.typeSize())} title=${t("Sends an stty command with the window size. Use it at a shell prompt.")}>${t("Resize terminal")}</button>`}
        <button onClick=${then(() => (document.fullscreenElement ? document.exitFullscreen() : frame.current.requestFullscreen()))}>${t("Full screen")}</button>
      </div>
    </div>
    <div class="display" ref=${display} role="application" aria-label=${{ screen: t("VNC console"), serial: t("Serial console"), shell: t("Shell") }[isOci(server) ? "shell" : kind]} onKeyDownCapture=${leave}></div>
    <small>${kind === "serial" && t("If the screen is empty, press Enter.")} ${!isOci(server) && supports(server, "set_password") && t("Most images have no password. To set one for root, choose More → Set a password.")}</small>
  </div>`;
}
