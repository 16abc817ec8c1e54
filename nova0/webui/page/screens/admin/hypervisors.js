import { compute } from "../../api.js";
import { byName } from "../../format.js";

/** Every host with its `name`, its state, and what it has and gives. */
export async function hypervisors() {
  const headers = { "OpenStack-API-Version": "compute 2.87" }; // the last that has the figures
  const found = await compute.list("/os-hypervisors/detail", "hypervisors", {}, headers);
  return byName(found.map((one) => ({ ...one, name: one.service.host })));
}
