// The tree of keys. A folder is loaded when it is opened, a page at a time, and cached while the tab is open.

import { get } from "./api.js";
import { named } from "./names.js";

const PAGE = 1000;

export class Tree {
  constructor() {
    this.changed = () => {};
    this.folders = new Map(); // by name: the loaded content of each open folder
    this.deleted = false;
    this.revision = 0;
    this.partial = false;
    this.total = 0;
  }

  // The visible rows in order: {id, name, depth, folder, …}, and `more` where a folder is not loaded completely.
  rows() {
    const found = [];
    const add = (prefix, depth) => {
      const open = this.folders.get(prefix);
      if (!open) return;
      for (const child of open.children) {
        found.push({ ...child, id: child.name + (child.folder ? "/" : ""), depth, parent: prefix, isOpen: this.folders.has(child.name) && child.folder });
        if (child.folder) add(child.name, depth + 1);
      }
      if (open.next) found.push({ id: `${prefix}…`, more: prefix, count: open.children.length, depth, name: prefix });
    };
    add("", 0);
    return found;
  }

  async open(prefix) {
    if (!this.folders.has(prefix)) await this.load(prefix);
  }

  close(prefix) {
    if (prefix) this.folders.delete(prefix);
    this.changed();
  }

  async load(prefix, goesOn = false) {
    const known = this.folders.get(prefix);
    if (known?.loading && goesOn) return;
    if (known) known.loading = true;
    const cursor = goesOn && known ? `&cursor=${known.next}` : "";
    const page = await get(`/tree?limit=${PAGE}&prefix=${prefix}&deleted=${this.deleted}${cursor}`);
    const children = page.children.map((child) => ({
      name: named(child, "path"),
      folder: child.folder,
      keys: child.keys,
      deleted: child.deleted ?? 0,
      revision: child.mod_revision,
    }));
    this.folders.set(prefix, { children: goesOn && known ? [...known.children, ...children] : children, next: page.next });
    if (!prefix) Object.assign(this, { total: page.total, partial: page.partial, revision: page.revision }); // of one answer
    this.changed();
  }

  // Reload all open folders.
  async refresh() {
    const open = [...this.folders.keys()];
    await Promise.all((open.length ? open : [""]).map((prefix) => this.load(prefix)));
  }

  // Open the folders on the way to a key.
  async reveal(name) {
    let here = "";
    for (;;) {
      await this.open(here);
      const next = this.folders.get(here).children.find((child) => child.folder && name.startsWith(child.name) && child.name !== name);
      if (!next) return;
      here = next.name;
    }
  }
}
