import { defaultListenerLimits, type ListenerLimits } from '../transport/incoming/admission.js'
import { defaultBudgets, type ServerBudgets } from '../transport/limits.js'
import { sizes } from './common-fields.js'
import type { Field, Values } from './fields.js'
import { hasTls } from './security-fields.js'

const { kib, mib, gib } = sizes
const initial = defaultBudgets
const choices = ['auto', 'uwebsockets', 'ws'] as const satisfies readonly ListenerLimits['sockets'][]

/** Limits on connections and on the memory that clients can use. `table` is the prefix of the keys with its dot, or empty. */
export const connectionFields = (table: string): readonly Field[] => [
  {
    key: `${table}sockets`,
    kind: 'choice',
    default: defaultListenerLimits.sockets,
    choices,
    doc:
      'WebSocket server library. Unlike uWebSockets.js, ws stops reading from a client that is not consuming its ' +
      'responses. auto: uWebSockets.js if it can be loaded, otherwise ws; the log reports the choice. TLS always uses ws.',
  },
  {
    key: `${table}max-connections`,
    kind: 'integer',
    default: defaultListenerLimits.connectionsMax,
    min: 16,
    max: 1_000_000,
    doc:
      'Maximum number of native-protocol connections. A tenth, at most 256, is reserved for stores and PD. An open-file limit below ' +
      '18,000 can lower the maximum. Further connections get HTTP 503. Each connection may buffer 16 KiB of an incomplete message in ' +
      'addition to the memory limits.',
  },
  {
    key: `${table}max-connections-per-address`,
    kind: 'integer',
    default: defaultListenerLimits.connectionsPerAddressMax,
    min: 1,
    max: 1_000_000,
    doc: 'Maximum number of connections from one IP address, not counting stores and PD.',
  },
  {
    key: `${table}hello-timeout`,
    kind: 'duration',
    default: initial.helloMsMax,
    min: 100,
    max: 60_000,
    doc: 'The server closes a connection that has not sent its Hello within this time. A node then has as long for its proof.',
  },
  {
    key: `${table}hello-size`,
    kind: 'size',
    default: initial.helloBytesMax,
    min: 4 * kib,
    max: 16 * mib,
    doc: 'Maximum bytes that a connection may send before its Hello is accepted, including pipelined requests.',
  },
  {
    key: `${table}unfinished-frame-timeout`,
    kind: 'duration',
    default: initial.unfinishedMsMax,
    min: 100,
    max: 3_600_000,
    doc: 'The server closes a connection whose incomplete frame falls this far behind the minimum rate of 64 kbit/s.',
  },
  {
    key: `${table}unfinished-frame-memory`,
    kind: 'size',
    default: initial.unfinishedBytesMax,
    min: 18 * mib,
    max: 64 * gib,
    doc:
      'Memory limit for partly received frames of all clients. Above it, the server closes the connection with the oldest ' +
      'incomplete frame.',
  },
  {
    key: `${table}waiting-request-memory`,
    kind: 'size',
    default: initial.inboxBytesMax,
    min: mib,
    max: 64 * gib,
    doc:
      'Memory limit for queued requests of all connections. Above it, the server closes a connection that holds a large share and ' +
      'sends more.',
  },
  {
    key: `${table}request-memory`,
    kind: 'size',
    default: initial.requestBytesMax,
    min: mib,
    max: 64 * gib,
    doc:
      'Memory limit for running requests of all connections. Above it, requests get ServerIsBusy. ' +
      'Each other node may use at least 64MiB, for snapshots.',
  },
  {
    key: `${table}answer-memory`,
    kind: 'size',
    default: initial.responseBytesMax,
    min: 16 * mib,
    max: 64 * gib,
    doc:
      'Memory limit for responses that are being built or that clients have not read yet. Scans and batch gets wait until their ' +
      'response fits.',
  },
]

export function connectionSettings(values: Values, table: string): ListenerLimits {
  const sockets = hasTls(values) ? 'ws' : values.text(`${table}sockets`)
  return {
    sockets: choices.find(choice => choice === sockets) ?? defaultListenerLimits.sockets,
    connectionsMax: values.number(`${table}max-connections`),
    connectionsPerAddressMax: values.number(`${table}max-connections-per-address`),
    filesMax: Infinity,
  }
}

export const budgetSettings = (values: Values, table: string): ServerBudgets => ({
  responseBytesMax: values.number(`${table}answer-memory`),
  requestBytesMax: values.number(`${table}request-memory`),
  inboxBytesMax: values.number(`${table}waiting-request-memory`),
  unfinishedBytesMax: values.number(`${table}unfinished-frame-memory`),
  unfinishedMsMax: values.number(`${table}unfinished-frame-timeout`),
  helloMsMax: values.number(`${table}hello-timeout`),
  helloBytesMax: values.number(`${table}hello-size`),
})
