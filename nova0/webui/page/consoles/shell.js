// Speaks the frames of nova0/exec_protocol.py: a channel byte, a 32-bit length and data.
const [INPUT, START, RESIZE, EXIT] = [0, 3, 4, 5];
const HEADER_BYTES = 5;
const MAX_INPUT_BYTES = 65536;

/** Returns a login shell of root for a terminal, or the shell of an OCI container's user. `read` takes bytes of the socket, and returns the output in them. */
export function shellSession(terminal, send, isOci) {
  let pending = new Uint8Array();
  function frame(channel, data) {
    const bytes = new Uint8Array(HEADER_BYTES + data.length);
    bytes[0] = channel;
    new DataView(bytes.buffer).setUint32(1, data.length);
    bytes.set(data, HEADER_BYTES);
    send(bytes);
  }
  const resize = ({ rows, cols }) => frame(RESIZE, [rows >> 8, rows & 255, cols >> 8, cols & 255]);
  return {
    hasExited: false,
    start() {
      const program = isOci ? { command: ["/bin/sh"] } : { command: [""], login: { user: "root" } };
      frame(START, new TextEncoder().encode(JSON.stringify({ ...program, terminal: true })));
      resize(terminal);
      terminal.onResize(resize);
    },
    write(data) {
      for (let at = 0; at < data.length; at += MAX_INPUT_BYTES) frame(INPUT, data.subarray(at, at + MAX_INPUT_BYTES));
    },
    read(data) {
      const [joined, output] = [new Uint8Array(pending.length + data.length), []];
      joined.set(pending);
      joined.set(data, pending.length);
      pending = joined;
      while (pending.length >= HEADER_BYTES) {
        const end = HEADER_BYTES + new DataView(pending.buffer, pending.byteOffset).getUint32(1);
        if (pending.length < end) break;
        if (pending[0] === EXIT) this.hasExited = true;
        else output.push(pending.subarray(HEADER_BYTES, end));
        pending = pending.subarray(end);
      }
      return output;
    },
  };
}
