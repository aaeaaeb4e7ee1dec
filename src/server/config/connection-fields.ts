import { defaultListenerLimits } from '../../transport/admission.js'
import type { ListenerLimits } from '../../transport/admission.js'
import { defaultBudgets } from '../../transport/limits.js'
import type { ServerBudgets } from '../../transport/limits.js'
import { sizes } from './common-fields.js'
import type { Field, Values } from './fields.js'

const { kib, mib, gib } = sizes
const initial = defaultBudgets
const choices = ['auto', 'uwebsockets', 'ws'] as const satisfies readonly ListenerLimits['sockets'][]

/** Who may connect, and what strangers and clients may hold. `table` is the prefix of the keys, with its dot, or nothing. */
export const connectionFields = (table: string): readonly Field[] => [
  {
    key: `${table}sockets`, kind: 'choice', default: defaultListenerLimits.sockets, choices,
    doc: 'Who speaks WebSocket with those who connect: uWebSockets.js, or the ws package on node:http, which costs more CPU and also '
      + 'stops reading from clients that do not read. auto: uWebSockets.js where it can be loaded; the log says which and why.',
  },
  {
    key: `${table}max-connections`, kind: 'integer', default: defaultListenerLimits.connectionsMax, min: 16, max: 1_000_000,
    doc: 'Connections at a time; a tenth of them, at most 256, is kept for stores and PD. Never more than the open files of the process '
      + 'allow. The others are answered 503 and come again. Each may hold 16 KiB of an unfinished message, beside the budgets below.',
  },
  {
    key: `${table}max-connections-per-address`, kind: 'integer',
    default: defaultListenerLimits.connectionsPerAddressMax, min: 1, max: 1_000_000,
    doc: 'Connections of one IP address at a time, those of stores and PD apart.',
  },
  {
    key: `${table}max-large-message-connections`, kind: 'integer',
    default: defaultListenerLimits.largeMessageConnectionsMax, min: 0, max: 1_000_000,
    doc: 'Connections that may send WebSocket messages of up to 17 MiB, as clients of the first release do. Each may buffer that much. '
      + 'Further connections, and clients that announce small messages, are limited to 16 KiB per message.',
  },
  {
    key: `${table}hello-timeout`, kind: 'duration', default: initial.helloMsMax, min: 100, max: 60_000,
    doc: 'A connection that has not said Hello by then is ended.',
  },
  {
    key: `${table}hello-size`, kind: 'size', default: initial.helloBytesMax, min: 4 * kib, max: 16 * mib,
    doc: 'What a connection may bring before its Hello was understood: Hello and requests behind it.',
  },
  {
    key: `${table}unfinished-frame-timeout`, kind: 'duration', default: initial.unfinishedMsMax, min: 100, max: 3_600_000,
    doc: 'From the beginning of a frame to its end. A slow client needs this long for its largest request.',
  },
  {
    key: `${table}unfinished-frame-memory`, kind: 'size', default: initial.unfinishedBytesMax, min: 18 * mib, max: 64 * gib,
    doc: 'Frames whose end has not come yet, of all clients together. Beyond it, the connection that is at it for longest is ended.',
  },
  {
    key: `${table}waiting-request-memory`, kind: 'size', default: initial.inboxBytesMax, min: mib, max: 64 * gib,
    doc: 'Requests that wait for their turn, of all connections. Beyond it, a connection that has much of it and brings more is ended.',
  },
  {
    key: `${table}request-memory`, kind: 'size', default: initial.requestBytesMax, min: mib, max: 64 * gib,
    doc: 'Requests that were begun and are not answered, of all connections. Beyond it, requests get ServerIsBusy.',
  },
  {
    key: `${table}answer-memory`, kind: 'size', default: initial.answerBytesMax, min: 16 * mib, max: 64 * gib,
    doc: 'Answers that are made or not read yet, of all connections. Scans and batch gets begin when theirs has room in it.',
  },
]

export function connectionSettings(values: Values, table: string): ListenerLimits {
  const sockets = values.text(`${table}sockets`)
  return {
    sockets: choices.find(choice => choice === sockets) ?? defaultListenerLimits.sockets,
    connectionsMax: values.number(`${table}max-connections`),
    connectionsPerAddressMax: values.number(`${table}max-connections-per-address`),
    largeMessageConnectionsMax: values.number(`${table}max-large-message-connections`), filesMax: Infinity,
  }
}

export const budgetSettings = (values: Values, table: string): ServerBudgets => ({
  answerBytesMax: values.number(`${table}answer-memory`), requestBytesMax: values.number(`${table}request-memory`),
  inboxBytesMax: values.number(`${table}waiting-request-memory`),
  unfinishedBytesMax: values.number(`${table}unfinished-frame-memory`),
  unfinishedMsMax: values.number(`${table}unfinished-frame-timeout`),
  helloMsMax: values.number(`${table}hello-timeout`), helloBytesMax: values.number(`${table}hello-size`),
})
