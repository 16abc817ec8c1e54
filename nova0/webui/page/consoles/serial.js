// A server's serial console or a shell in a container, by xterm.js.
import { compute } from "../api.js";
import { t } from "../language.js";
import { sleep } from "../live.js";
import { isOci } from "../screens/server/drivers.js";
import { shellSession } from "./shell.js";
import { FitAddon } from "../vendor/xterm/addon-fit.mjs";
import { Terminal } from "../vendor/xterm/xterm.mjs";

const PAST_LINES = 100;
const PIECE = 64; // characters typed at a time: a guest's serial port has a small buffer
const MOST_UNDRAWN = 4 << 20; // bytes; what a guest writes faster than that is drawn is left out
const DRAWN_AT_ONCE = 256; // bytes; between two pieces the terminal lets the page go on
const MOST_REPEATS = 500; // of an escape sequence with a count, which xterm.js carries out however large it is

let styles;

function loadStyles() {
  const link = Object.assign(document.createElement("link"), { rel: "stylesheet", href: new URL("../vendor/xterm/xterm.css", import.meta.url) });
  return new Promise((resolve) => {
    link.onload = link.onerror = resolve;
    document.head.append(link);
  });
}

// xterm.js writes style attributes and <style> elements, which our content security policy forbids. The two functions
// below make the same rules through the CSS object model.
HTMLSpanElement.prototype.setAttribute = function (name, value) {
  if (name === "style") this.style.cssText = value;
  else Element.prototype.setAttribute.call(this, name, value);
};

/** Returns the sheets that stand in for its <style> elements. */
function openWithoutStyleElements(terminal, element) {
  const sheets = [];
  const create = document.createElement.bind(document);
  document.createElement = (tag) => {
    if (tag !== "style") return create(tag);
    const sheet = new CSSStyleSheet();
    sheets.push(sheet);
    document.adoptedStyleSheets.push(sheet);
    return Object.defineProperty(create("template"), "textContent", { set: (rules) => sheet.replaceSync(rules) });
  };
  try {
    terminal.open(element);
  } finally {
    delete document.createElement;
  }
  return sheets;
}

/** Gives `open(element)`, which returns {focus, type, typeSize, close}. */
export async function prepare({ url, server, connected, ended, isShell }) {
  const isNewShell = isShell || isOci(server);
  const log = isNewShell ? Promise.resolve({ output: "" }) : compute.post(`/servers/${server.id}/action`, { "os-getConsoleOutput": { length: PAST_LINES } });
  const [past] = await Promise.all([log.then(({ output }) => output, (error) => `${error.message}\n`), (styles ??= loadStyles())]);
  return (element) => {
    Terminal.strings.promptLabel = isNewShell ? t("Shell") : t("Serial console");
    const terminal = new Terminal({
      fontFamily: "ui-monospace, monospace",
      scrollback: 5000,
      logLevel: "off", // of what a guest writes wrongly
      linkHandler: { activate: () => terminal.focus() }, // a guest's links lead nowhere
    });
    for (const final of "bLMSTIZ") terminal.parser.registerCsiHandler({ final }, ([count]) => count > MOST_REPEATS);
    const fit = new FitAddon();
    terminal.loadAddon(fit);
    const sheets = openWithoutStyleElements(terminal, element);
    const sized = new ResizeObserver(() => fit.fit());
    sized.observe(element);
    fit.fit();

    const socket = new WebSocket(url, ["binary"]);
    const send = (data) => socket.readyState === WebSocket.OPEN && socket.send(data);
    const shell = isShell ? shellSession(terminal, send, isOci(server)) : null;
    const write = shell?.write ?? send;
    const encoder = new TextEncoder();
    let undrawn = 0;
    function draw(bytes, done) {
      let at = 0;
      for (; at + DRAWN_AT_ONCE < bytes.length; at += DRAWN_AT_ONCE) terminal.write(bytes.subarray(at, at + DRAWN_AT_ONCE));
      terminal.write(bytes.subarray(at), done);
    }
    // not before the past is drawn: the terminal would answer the questions that the guest asked then
    draw(encoder.encode(past.replace(/\r?\n/g, "\r\n")), () => terminal.onData((text) => write(encoder.encode(text))));
    socket.binaryType = "arraybuffer";
    socket.onopen = () => {
      if (shell) shell.start();
      else if (isNewShell) typeSize();
      connected();
    };
    socket.onclose = (event) => (shell?.hasExited ? ended("", true) : ended(event.reason));
    socket.onmessage = ({ data }) => {
      for (const bytes of shell?.read(new Uint8Array(data)) ?? [new Uint8Array(data)]) {
        if (undrawn > MOST_UNDRAWN) return;
        undrawn += bytes.length;
        draw(bytes, () => (undrawn -= bytes.length));
      }
    };

    async function type(text) {
      const typed = encoder.encode(text.replaceAll("\n", "\r"));
      for (let at = 0; at < typed.length && socket.readyState === WebSocket.OPEN; at += PIECE) {
        write(typed.subarray(at, at + PIECE));
        await sleep(20);
      }
    }

    const typeSize = () => type(`stty rows ${terminal.rows} cols ${terminal.cols}\n`);

    return {
      type,
      focus: () => terminal.focus(),
      typeSize,
      close() {
        socket.onmessage = null;
        socket.close();
        sized.disconnect();
        terminal.dispose();
        document.adoptedStyleSheets = document.adoptedStyleSheets.filter((sheet) => !sheets.includes(sheet));
      },
    };
  };
}
