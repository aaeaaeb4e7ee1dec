import { roles, type Role } from '../common/roles.js'
import { StartupError } from '../runtime/process/startup-error.js'
import { hostsOf, type NodeHosts } from './advertised-addresses.js'
import type { Field, Rule, Values } from './fields.js'
import type { ConfigValues } from './load.js'

export const tlsFields: readonly Field[] = [
  {
    key: 'security.ca-path',
    kind: 'text',
    default: '',
    flag: 'ca-path',
    doc:
      'PEM file with the trusted CA certificates. With cert-path and key-path, it turns on mutual TLS for every port and every ' +
      'outgoing connection. The three files are reloaded when they change. Empty: no TLS.',
  },
  { key: 'security.cacert-path', kind: 'text', default: '', doc: "PD's name for security.ca-path." },
  {
    key: 'security.cert-path',
    kind: 'text',
    default: '',
    flag: 'cert-path',
    doc: "PEM file with the node's certificate, for both server and client authentication. It must name the node's advertised hosts.",
  },
  {
    key: 'security.key-path',
    kind: 'text',
    default: '',
    flag: 'key-path',
    doc: "PEM file with the node's unencrypted private key.",
  },
  {
    key: 'security.cert-allowed-cn',
    kind: 'list',
    default: [],
    doc: "Common names of the client certificates that may connect, besides the node's own. Empty: the role lists alone decide.",
  },
  {
    key: 'security.admin-cn',
    kind: 'list',
    default: [],
    doc:
      "Common names with the role admin, which nodes and TiDB need. The node's own name is always admin. A name in no role list is " +
      'refused. If all three are empty, the names in cert-allowed-cn are admin; if that is empty too, see allow-any-cn.',
  },
  {
    key: 'security.read-write-cn',
    kind: 'list',
    default: [],
    doc: 'Common names that may read, write, split and scatter.',
  },
  { key: 'security.read-only-cn', kind: 'list', default: [], doc: 'Common names that may only read and watch.' },
]

export interface TlsSettings {
  readonly caPath: string
  readonly certPath: string
  readonly keyPath: string
  /** The allowed certificate names. Empty: any name. */
  readonly allowedNames: readonly string[]
  readonly names: Readonly<Record<Role, readonly string[]>>
  /** The hosts that the certificate must name. */
  readonly hosts: NodeHosts
  /** For a store of `karst node`: the node has an access list, so the store must not start without it. */
  readonly needsAccessList?: boolean | undefined
}

export const hasTls = (values: Values): boolean => values.text('security.cert-path') !== ''

function read(values: Values): Omit<TlsSettings, 'hosts'> {
  const list = (name: string): readonly string[] => values.list(`security.${name}-cn`)
  return {
    caPath: values.text('security.ca-path') || values.text('security.cacert-path'),
    certPath: values.text('security.cert-path'),
    keyPath: values.text('security.key-path'),
    allowedNames: list('cert-allowed'),
    names: { 'read-only': list('read-only'), 'read-write': list('read-write'), admin: list('admin') },
  }
}

function mistakeOf(values: Values): string | undefined {
  const { caPath, certPath, keyPath, allowedNames, names } = read(values)
  if (![caPath, ''].includes(values.text('security.cacert-path')))
    return 'security.ca-path and security.cacert-path differ: set only one'
  const missing = Object.entries({ ca: caPath, cert: certPath, key: keyPath }).flatMap(([part, path]) =>
    path === '' ? [part] : [],
  )
  const listed = roles.flatMap(role => [...new Set(names[role])])
  if (missing.length === 3 && allowedNames.length + listed.length === 0) return undefined
  if (missing.length > 0) {
    return `TLS and roles need a CA, a certificate and a key: set ${missing.map(part => `security.${part}-path`).join(', ')}`
  }
  const twice = listed.find((name, at) => listed.indexOf(name) !== at)
  if (twice !== undefined)
    return `the name "${twice}" has two roles: keep it in one of security.admin-cn, read-write-cn and read-only-cn`
  const barred = allowedNames.length === 0 ? undefined : listed.find(name => !allowedNames.includes(name))
  return barred === undefined
    ? undefined
    : `the name "${barred}" has a role, but security.cert-allowed-cn does not list it: add it there`
}

/** @param socketsKey  the program's name for the WebSocket library setting */
export const tlsRules = (socketsKey: string): readonly Rule[] => [
  { keys: tlsFields.map(field => field.key), check: mistakeOf },
  {
    keys: [socketsKey, 'security.cert-path'],
    check: values =>
      hasTls(values) && values.text(socketsKey) === 'uwebsockets'
        ? `uWebSockets.js cannot require client certificates: with TLS, set ${socketsKey} to auto or ws`
        : undefined,
  },
]

/** @returns undefined without TLS @throws StartupError('config') */
export function tlsSettings(values: ConfigValues): TlsSettings | undefined {
  const mistake = mistakeOf(values)
  if (mistake !== undefined) throw new StartupError('config', mistake)
  return hasTls(values) ? { ...read(values), hosts: hostsOf(values) } : undefined
}
