// A server's screen by noVNC. Of the page's address only the token is used: it connects to nowhere but beside itself.
import RFB from "./novnc/core/rfb.js";

const [status, again, keys, full, screen] = ["status", "again", "keys", "full", "screen"].map((id) =>
  document.getElementById(id),
);
const asked = new URLSearchParams(location.search);
const token = asked.get("token") ?? new URLSearchParams(asked.get("path")?.split("?")[1]).get("token") ?? "";
let rfb;

function connect() {
  const url = new URL("websocket", location.href);
  url.protocol = location.protocol === "https:" ? "wss:" : "ws:";
  url.searchParams.set("token", token);
  const socket = new WebSocket(url, ["binary"]);
  let why = "No connection: the console URL has expired or belongs to another client, or the server is not running.";
  socket.addEventListener("open", () => (why = "The connection was closed."));
  socket.addEventListener("close", (event) => {
    status.textContent = event.reason || why;
    again.hidden = false;
    keys.disabled = true;
  });
  status.textContent = "Connecting";
  again.hidden = true;
  rfb = new RFB(screen, socket);
  rfb.scaleViewport = true;
  rfb.addEventListener("connect", () => {
    status.textContent = "Connected";
    keys.disabled = false;
    rfb.focus();
  });
}

again.addEventListener("click", connect);
keys.addEventListener("click", () => {
  rfb.sendCtrlAltDel();
  rfb.focus();
});
full.addEventListener("click", () => screen.requestFullscreen().then(() => rfb.focus()));
connect();
