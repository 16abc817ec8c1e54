// Loads the restarts, the last exit status and the failure of the servers that have any.
import { nova0 } from "../../api.js";
import { useData } from "../../live.js";

/** Returns a function that gives the exits of a server, or undefined. */
export function useExits() {
  const { data = [] } = useData(["servers"], () => nova0.list("/server-exits", "server_exits"));
  const byServer = new Map(data.map((one) => [one.server_id, one]));
  return (server) => byServer.get(server.id);
}
