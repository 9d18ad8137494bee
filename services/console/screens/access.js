// Users, roles, and the permissions of the signed-in user.

import { useState } from "../vendor/hooks.js";
import { Confirm, Curl, Notice, Table, html, useLoaded } from "../ui.js";
import { t } from "../texts.js";
import { api, curl, get } from "../api.js";
import { encodeText, named } from "../names.js";
import { Name, Text } from "../visible.js";

function interval(keys) {
  const name = named(keys);
  const key = html`<${Name} of=${name} />`;
  if (keys.prefix) return name ? t("below", { key }) : t("everything");
  if (keys.open) return name && name !== "%00" ? t("from", { key }) : t("everything");
  return named(keys, "end") ? t("fromTo", { key, end: html`<${Name} of=${named(keys, "end")} />` }) : key;
}

const list = (all) => (all.length ? all.map((keys) => html`<li>${interval(keys)}</li>`) : html`<li class="faint">${t("nothing")}</li>`);
const Permission = ({ of }) => html`${t(`may.${of.access}`)} <span class="path">${interval(of)}</span>`;
const pathOf = (kind, { name }) => `/${kind}s/${encodeText(name)}`;
const titled = (text, { name }) => html`${t(text)}: <${Text} of=${name} />`;

export function Access({ me }) {
  const { data, problem, reload } = useLoaded(async (signal) => me.root && Promise.all([get("/users", signal), get("/roles", signal)]), []);
  const [users, roles] = data || [[], []];
  const [dialog, setDialog] = useState();
  const close = () => {
    setDialog();
    reload();
  };
  const action = (label, Dialog, facts, kind = "quiet") =>
    me.mayManage && html`<button type="button" class=${kind} onClick=${() => setDialog(html`<${Dialog} ...${facts} close=${close} />`)}>${t(label)}</button>`;
  return html`<div class="page"><h1>${t("access")}</h1>
    ${me.enabled
      ? html`<p>${t("youAre", { name: html`<${Text} of=${me.name} />` })}</p>${!me.root && html`<div class="cards"><div class="card"><h3>${t("mayRead")}</h3><ul class="names">${list(me.reads)}</ul></div>
          <div class="card"><h3>${t("mayWrite")}</h3><ul class="names">${list(me.writes)}</ul></div></div>`}`
      : html`<${Notice} level="note">${t("openToAll")}<//><${Curl} line="quoratectl user add root && quoratectl user grant-role root root && quoratectl auth enable" />`}
    ${problem && html`<${Notice} problem=${problem} />`}
    ${data && html`
      <section><div class="actions"><h2 class="space">${t("users")}</h2>${action("newUser", NewUser, { roles }, "")}</div>
        ${users.length > 0 && html`<${Table} label=${t("users")} kind="stack" heads=${["name", "roles", ""]}>${users.map((user) => html`<tr>
          <td><b><${Text} of=${user.name} /></b></td><td data-label=${t("roles")}>${user.roles.map((role, at) => html`${at ? ", " : ""}<${Text} of=${role} />`)}</td>
          <td class="right">${action("changePassword", Password, { user })}${action("changeRoles", Roles, { user, roles })}${action("delete", Delete, { kind: "user", of: user }, "quiet danger")}</td></tr>`)}<//>`}</section>
      <section><div class="actions"><h2 class="space">${t("roles")}</h2>${action("newRole", Grant, {}, "")}</div>
        ${roles.length > 0 && html`<${Table} label=${t("roles")} kind="stack" heads=${["name", "permissions", ""]}>${roles.map((role) => html`<tr>
          <td><b><${Text} of=${role.name} /></b></td>
          <td>${role.name === "root" ? t("everything") : role.permissions.map((permission) => html`<span class="line"><${Permission} of=${permission} /> ${action("revoke", Revoke, { role, permission }, "quiet danger")}</span>`)}</td>
          <td class="right">${role.name !== "root" && action("addPermission", Grant, { role })}${action("delete", Delete, { kind: "role", of: role }, "quiet danger")}</td></tr>`)}<//>`}</section>
      <${Curl} line=${curl("GET", "/users")} />`}
    ${dialog}
  </div>`;
}

const Delete = ({ kind, of, close }) =>
  html`<${Confirm} title=${t(`${kind}Delete`)} action=${t("delete")} danger typed=${of.name} close=${close} act=${() => api("DELETE", pathOf(kind, of))}><p>${t("cannotUndo")}</p><//>`;

const NameField = ({ value, set }) =>
  html`<label class="field">${t("name")}<input required data-first autocomplete="off" value=${value} onInput=${(event) => set(event.target.value)} /></label>`;

const PasswordField = ({ value, set }) =>
  html`<label class="field">${t("password")}<input type="password" required data-first autocomplete="new-password" value=${value} onInput=${(event) => set(event.target.value)} /></label>`;

const RoleFields = ({ roles, value, set }) =>
  html`<fieldset><legend>${t("roles")}</legend>${[...new Set(["root", ...roles.map((role) => role.name)])].map((name) => html`<label class="check">
    <input type="checkbox" checked=${value.includes(name)} onChange=${(event) => set(event.target.checked ? [...value, name] : value.filter((each) => each !== name))} /><${Text} of=${name} /></label>`)}</fieldset>`;

function NewUser({ roles, close }) {
  const [name, setName] = useState("");
  const [password, setPassword] = useState("");
  const [chosen, choose] = useState([]);
  return html`<${Confirm} title=${t("newUser")} action=${t("create")} close=${close} act=${() => api("POST", "/users", { name, password, roles: chosen })}>
    <${NameField} value=${name} set=${setName} /><${PasswordField} value=${password} set=${setPassword} /><${RoleFields} roles=${roles} value=${chosen} set=${choose} />
  <//>`;
}

function Password({ user, close }) {
  const [password, setPassword] = useState("");
  return html`<${Confirm} title=${titled("changePassword", user)} action=${t("save")} close=${close} act=${() => api("PUT", `${pathOf("user", user)}/password`, { password })}>
    <input hidden readonly autocomplete="username" value=${user.name} /><${PasswordField} value=${password} set=${setPassword} />
  <//>`;
}

function Roles({ user, roles, close }) {
  const [chosen, choose] = useState(user.roles);
  const save = async () => {
    const held = (await get(pathOf("user", user))).roles; // an earlier attempt may have made some of the changes
    const change = (method, role) => api(method, `${pathOf("user", user)}/roles/${encodeText(role)}`);
    for (const role of chosen) if (!user.roles.includes(role)) await change("PUT", role);
    for (const role of user.roles) if (!chosen.includes(role) && held.includes(role)) await change("DELETE", role);
  };
  return html`<${Confirm} title=${titled("changeRoles", user)} action=${t("save")} close=${close} act=${save}><${RoleFields} roles=${roles} value=${chosen} set=${choose} /><//>`;
}

// Adds a permission to a role, or creates a role with its first permission.
function Grant({ role, close }) {
  const [name, setName] = useState("");
  const [permission, setPermission] = useState({ key: "", prefix: true, access: "read" });
  const set = (fields) => setPermission({ ...permission, ...fields });
  const save = () => (role ? api("POST", `${pathOf("role", role)}/permissions`, permission) : api("POST", "/roles", { name, permissions: [permission] }));
  return html`<${Confirm} title=${role ? titled("addPermission", role) : t("newRole")} action=${t(role ? "save" : "create")} close=${close} act=${save}>
    ${!role && html`<${NameField} value=${name} set=${setName} />`}
    <label class="field">${t(permission.prefix ? "keysBeginning" : "key")}<input data-first required=${!permission.prefix} autocomplete="off" spellcheck="false" value=${permission.key} onInput=${(event) => set({ key: event.target.value })} /></label>
    <label class="check"><input type="checkbox" checked=${!permission.prefix} onChange=${(event) => set({ prefix: !event.target.checked })} />${t("oneKey")}</label>
    <label class="field">${t("may")}<select value=${permission.access} onChange=${(event) => set({ access: event.target.value })}>
      ${["read", "write", "readwrite"].map((each) => html`<option value=${each}>${t(`may.${each}`)}</option>`)}</select></label>
  <//>`;
}

function Revoke({ role, permission, close }) {
  const { access, ...keys } = permission;
  return html`<${Confirm} title=${t("revoke")} action=${t("revoke")} danger close=${close} act=${() => api("POST", `${pathOf("role", role)}/permissions/revoke`, keys)}>
    <p>${t("revokeHint", { role: html`<${Text} of=${role.name} />` })}</p><p><${Permission} of=${permission} /></p>
  <//>`;
}
