// Line icons on a 24 by 24 grid. They are decorative, so each needs a text label beside it or on its button.
import { html } from "./view.js";

const circle = (x, y, radius) => `M${x - radius} ${y}a${radius} ${radius} 0 1 0 ${2 * radius} 0a${radius} ${radius} 0 1 0 ${-2 * radius} 0`;
const box = (x, y, width, height) => `M${x} ${y}h${width}v${height}h${-width}z`;

const PATHS = {
  overview: box(4, 4, 6.5, 9) + box(14, 4, 6, 5) + box(14, 12.5, 6, 7.5) + box(4, 16.5, 6.5, 3.5),
  servers: `${box(3.5, 4, 17, 6.5)}${box(3.5, 13.5, 17, 6.5)}M7 7.2h.1M7 16.7h.1`,
  launch: `${circle(12, 12, 8.5)}M12 8v8M8 12h8`,
  dns: "M12 3v3M12 13v8M5 6h12l3 3.5-3 3.5H5z",
  images: circle(12, 12, 8.5) + circle(12, 12, 2.2),
  volumes: "M5 6.5c0-3.5 14-3.5 14 0s-14 3.5-14 0v11c0 3.5 14 3.5 14 0v-11M5 12c0 3.5 14 3.5 14 0",
  networks: `${box(9.5, 3.5, 5, 5)}${box(3.5, 15.5, 5, 5)}${box(15.5, 15.5, 5, 5)}M12 8.5V12M6 15.5V12h12v3.5`,
  balancers: `${circle(5.5, 12, 2.5)}M8 12h12.5M10 12l4-6.5h6.5M10 12l4 6.5h6.5M18.5 3.5l2 2l-2 2M18.5 10l2 2l-2 2M18.5 16.5l2 2l-2 2`,
  shares: "M3.5 5.5h6l2 2.5h9v11h-17zM8.5 13.5h7M13 11l2.5 2.5L13 16",
  buckets: "M4 7c0-3.5 16-3.5 16 0s-16 3.5-16 0l2.2 11.5c.4 2.3 11.2 2.3 11.6 0L20 7",
  backups: "M4 12a8 8 0 1 0 2.6-5.9L4 8.5M4 4v4.5h4.5M12 8v4.5l3 1.5",
  keys: `${circle(8, 16, 4)}M11 13l9-9M16.5 7.5l3 3`,
  quotas: `${circle(12, 12, 8.5)}M12 3.5V12l6 6`,
  hosts: `${box(6, 6, 12, 12)}${box(10, 10, 4, 4)}M9.5 3v3M14.5 3v3M9.5 18v3M14.5 18v3M3 9.5h3M3 14.5h3M18 9.5h3M18 14.5h3`,
  flavors: "M4 7h16M4 12h16M4 17h16M9 5v4M15 10v4M8 15v4",
  external: `${circle(12, 12, 8.5)}M3.5 12h17M12 3.5c-4.5 4.5-4.5 12.5 0 17c4.5-4.5 4.5-12.5 0-17`,
  mesh: `${circle(12, 5.5, 2)}${circle(5, 18, 2)}${circle(19, 18, 2)}M11 7.5l-5 8.5M13 7.5l5 8.5M7 18h10`,
  doctor: "M3 12h4l2.5-6.5l5 13L17 12h4",
  alerts: "M5 17.5h14l-2-3V10a5 5 0 0 0-10 0v4.5zM10 20.5h4M12 3v2",
  events: "M9 6.5h11M9 12h11M9 17.5h11M4.5 6.5h.1M4.5 12h.1M4.5 17.5h.1",
  projects: "M3.5 5.5h6l2 2.5h9v11h-17z",
  providers: "M14 4h6v16h-6M3 12h11M10 8l4 4-4 4",
  users: `${circle(12, 8, 3.8)}M4.5 20.5c0-7.5 15-7.5 15 0`,
  classes: "M2.5 9.5L12 5l9.5 4.5L12 14zM6.5 11.5V17c3 2.5 8 2.5 11 0v-5.5",
  firewall: "M12 3.5l7.5 2.5c0 7-2 11.5-7.5 14.5C6.5 17.5 4.5 13 4.5 6z",
  terminal: `${box(3.5, 5, 17, 14)}M7.5 9.5l3 2.5l-3 2.5M13 15h3.5`,
  info: `${circle(12, 12, 8.5)}M12 11v5M12 8h.1`,
  menu: "M4 6.5h16M4 12h16M4 17.5h16",
  more: circle(5.5, 12, 0.8) + circle(12, 12, 0.8) + circle(18.5, 12, 0.8),
  copy: `${box(9, 9, 11, 11)}M5 15H4V4h11v1`,
  search: `${circle(10.5, 10.5, 6)}M15 15l5 5`,
  good: `${circle(12, 12, 8.5)}M8 12.5l3 2.5l5-6`,
  warning: "M12 4l9 16H3zM12 10.5v4M12 17.2h.1",
};

export const Icon = ({ name }) => html`<svg class="icon" viewBox="0 0 24 24" aria-hidden="true"><path d=${PATHS[name]} /></svg>`;
