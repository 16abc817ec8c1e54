// A server's screen, by noVNC.
import keysyms from "../../console/novnc/core/input/keysymdef.js";
import RFB from "../../console/novnc/core/rfb.js";
import { t } from "../language.js";
import { sleep } from "../live.js";
import { keyFor } from "./layouts.js";

const KEYSYMS = { ShiftLeft: 0xffe1, ShiftRight: 0xffe2, AltRight: 0xfe03, Enter: 0xff0d, Tab: 0xff09 };
const CHARACTER_MS = 45; // QEMU passes on a key's press or release every 10 ms, and drops what it can't queue

/** Gives `open(element)`, which returns {focus, type, ctrlAltDel, close}. */
export function prepare({ url, layout, connected, ended }) {
  return (element) => {
    const socket = new WebSocket(url, ["binary"]);
    const stop = new AbortController();
    socket.addEventListener("close", (event) => ended(event.reason));
    const rfb = new RFB(element, socket);
    rfb.scaleViewport = true;
    rfb.background = "black";
    rfb.addEventListener("connect", connected);
    element.querySelector("canvas").tabIndex = 0;

    function press(character, { code, modifier }) {
      if (modifier) rfb.sendKey(KEYSYMS[modifier], modifier, true);
      rfb.sendKey(KEYSYMS[code] ?? keysyms.lookup(character.codePointAt(0)), code);
      if (modifier) rfb.sendKey(KEYSYMS[modifier], modifier, false);
    }

    // where the guest's layout is not the user's, what counts is the character and not the key
    function translate(event) {
      const isCommand = (event.ctrlKey || event.altKey || event.metaKey) && !event.getModifierState("AltGraph");
      const key = layout.value && !isCommand && [...event.key].length === 1 && keyFor(event.key, layout.value);
      if (!key) return;
      event.preventDefault();
      event.stopPropagation();
      for (const held of ["ShiftLeft", "ShiftRight", "AltRight"]) rfb.sendKey(KEYSYMS[held], held, false);
      press(event.key, key);
    }
    element.addEventListener("keydown", translate, { capture: true, signal: stop.signal });

    async function typeAll(keys) {
      for (const [character, key] of keys) {
        if (socket.readyState !== WebSocket.OPEN) return;
        press(character, key);
        await sleep(CHARACTER_MS);
      }
    }

    return {
      focus: () => rfb.focus({ preventScroll: true }),
      ctrlAltDel: () => rfb.sendCtrlAltDel(),
      /** Throws at once, with nothing typed, where a character has no key. */
      type(text) {
        const name = layout.value || "us";
        const keys = [...text].map((character) => [character, keyFor(character, name)]);
        const [character] = keys.find(([, key]) => !key) ?? [];
        if (character) throw new Error(t("The layout {name} has no key for {character}. Nothing was typed.", { name, character }));
        return typeAll(keys);
      },
      close() {
        stop.abort();
        if (socket.readyState <= WebSocket.OPEN) rfb.disconnect();
        element.replaceChildren();
      },
    };
  };
}
