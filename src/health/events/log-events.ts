/** The log events of stores and nodes that also enter the history. A store's `reason` is left out, because it may quote a key. */
import type { LogFields } from '../../common/env.js'
import { redactText } from '../../runtime/process/redaction.js'
import { error, info, warn, type Draft } from './draft.js'

type Table = Readonly<Partial<Record<string, (fields: LogFields) => Draft>>>

/** Also text in single quotes, and after a quote that closes on a later line. */
const otherQuotes = /".*$|(?<!\w)'.*'/g

/** An error message without its stack, and without the data that it quotes. */
export const causeText = (reason: string): string => redactText(reason.split('\n', 1)[0]!).replace(otherQuotes, '?')

/** The texts continue `store 4 `. */
const ofStore: Table = {
  'peer.damaged': ({ region }) => error('disk-damage', `has a damaged replica of region ${region}`),
  'peer.lost': ({ region }) => error('disk-damage', `has lost its replica of region ${region} to damaged metadata`),
  'store.file-damaged': ({ file }) => error('disk-damage', `found the damaged file ${file}`),
  'store.file-dropped': ({ file }) => info('repair-file', `has deleted the damaged file ${file}`),
  'store.disk-hangs': ({ seconds }) => error('disk-hung', `has waited ${seconds} s for a sync of its disk`),
  'region.inconsistent': ({ region, store }) =>
    error('regions-inconsistent', `found that the replica of region ${region} on store ${store} differs`),
  'region.salvage': ({ region, action }) =>
    warn('repair-unsafe', `ran the step "${action}" of unsafe recovery on region ${region}`),
  'backup.failed': () =>
    error('backup-failed', 'failed a request of a backup or restore: see backup.failed in its log'),
}

const ofNode: Table = {
  'node.store-exited': ({ store, folder, reason }) => ({
    ...error(
      'store-crashed',
      `${store ? `store ${store}` : `the store in ${folder}`} exited: ${causeText(`${reason}`)}`,
    ),
    storeId: Number(store ?? 0),
  }),
  'node.disk-failed': ({ reason }) => error('disk-failed', `a disk has failed: ${reason}`),
  'node.disk-recovered': ({ dataDir }) => info('disk-recovered', `the disk of ${dataDir} is back`),
  'node.resized': ({ stores }) => info('config-node', `node.stores = ${stores}`),
}

export const storeEventOf = (event: string, fields: LogFields = {}): Draft | undefined => ofStore[event]?.(fields)
export const nodeEventOf = (event: string, fields: LogFields = {}): Draft | undefined => ofNode[event]?.(fields)
