import { parseNetwork } from '../runtime/network/host-list.js'
import { encryptionFields } from './encryption-fields.js'
import type { Field, Rule } from './fields.js'
import { anyNameField } from './any-name.js'
import { plaintextField } from './plaintext.js'
import { tlsFields } from './security-fields.js'

const kib = 1 << 10
const mib = 1 << 20
export const sizes = { kib, mib, gib: 1 << 30 } as const

/** The security settings that stores and PD members share. */
export const securityFields: readonly Field[] = [
  {
    key: 'security.cluster-secret-file',
    kind: 'text',
    default: '',
    flag: 'cluster-secret-file',
    doc:
      'File with the shared secret that authenticates stores and PD members to each other. All nodes of a cluster need the same secret. ' +
      'Empty: ~/.karst/cluster-secret, which the first node creates.',
  },
  {
    key: 'security.admin-hosts',
    kind: 'list',
    default: [],
    flag: 'admin-hosts',
    doc:
      'Without TLS: IP addresses and networks, such as 10.0.0.0/24, that are trusted like loopback over HTTP and for diagnostics. ' +
      'A TiDB on another host needs this for SET CONFIG, CLUSTER_LOG and CLUSTER_LOAD. Empty: loopback only.',
  },
  ...tlsFields,
  anyNameField,
  plaintextField,
  ...encryptionFields,
]

export const hostListRule = (key: string): Rule => ({
  keys: [key],
  check: values => {
    const wrong = values.list(key).find(text => parseNetwork(text) === undefined)
    return wrong === undefined
      ? undefined
      : `${key} has "${wrong}": use an IP address, or a network such as 10.0.0.0/24`
  },
})

/** The log settings that stores and PD members share. */
export const logFields: readonly Field[] = [
  {
    key: 'log.level',
    kind: 'choice',
    choices: ['debug', 'info', 'warn', 'error'],
    default: 'info',
    flag: 'log-level',
    isLive: true,
    doc: 'Minimum level of logged events.',
  },
  {
    key: 'log.format',
    kind: 'choice',
    choices: ['text', 'json'],
    default: 'text',
    flag: 'log-format',
    isLive: true,
    doc: 'Log format, one line per event: text (`module.event key=value`) or JSON.',
  },
  {
    key: 'log.file.filename',
    kind: 'text',
    default: '',
    flag: 'log-file',
    isLive: 'file',
    doc: 'File to append the log to. Empty: standard error.',
  },
  {
    key: 'log.file.max-size',
    kind: 'integer',
    default: 0,
    min: 0,
    max: 1 << 20,
    isLive: 'file',
    doc: 'Size in MiB at which the log file is renamed and a new one begins. 0: never. Not given: 300 if max-days or max-backups is set.',
  },
  {
    key: 'log.file.max-days',
    kind: 'integer',
    default: 0,
    min: 0,
    isLive: 'file',
    doc: 'Days after their last line at which the copies that max-size has made are deleted. 0: never.',
  },
  {
    key: 'log.file.max-backups',
    kind: 'integer',
    default: 0,
    min: 0,
    isLive: 'file',
    doc: 'Number of those copies to keep. 0: all.',
  },
]
