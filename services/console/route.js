// Addresses of the console. Key names are in the part after #, so that links can be shared and no server or log sees the names.

import { canonical } from "./names.js";

export const SCREENS = ["keys", "changes", "cluster", "clients", "leases", "access"];

export function route() {
  const [screen, kind = "", name = "", part = ""] = location.hash.slice(2).split("/");
  return { screen: SCREENS.includes(screen) ? screen : "keys", kind, name: canonical(name), part };
}

export const address = (kind, name = "", part = "") => `#/keys/${kind}/${name}${part ? `/${part}` : ""}`;

export function go(kind, name, part) {
  location.hash = address(kind, name, part).slice(1);
}
