import { PdUnavailableError } from '../pd/api.js'
import type { KeyspaceChange, KeyspaceQuery, PdClient } from '../pd/api.js'
import { optionNames } from './warnings.js'
import type { OptionNames, Warnings } from './warnings.js'

/** The methods that send nothing and return no promise. */
const localMethods: ReadonlySet<string | symbol> = new Set<keyof PdClient>(['close', 'obey'])

type Request<Method extends 'setGcBarrier' | 'getEvents' | 'changeScheduling' | 'controlLogBackup'> = Parameters<
  PdClient[Method]
>[0]

/** The methods whose argument is an options object. The others take plain values, or records that PD has returned. */
const requestNames: ReadonlyMap<string | symbol, OptionNames> = new Map([
  ['listKeyspaces', optionNames<KeyspaceQuery>('pd.listKeyspaces', { name: true, startId: true })],
  [
    'changeKeyspace',
    optionNames<KeyspaceChange>('pd.changeKeyspace', { action: true, name: true, id: true, incarnation: true }),
  ],
  [
    'setGcBarrier',
    optionNames<Request<'setGcBarrier'>>('pd.setGcBarrier', { owner: true, ts: true, ttlMs: true, reason: true }),
  ],
  [
    'getEvents',
    optionNames<Request<'getEvents'>>('pd.getEvents', {
      eventsMax: true,
      withinMs: true,
      kind: true,
      storeIds: true,
      node: true,
    }),
  ],
  [
    'changeScheduling',
    optionNames<Request<'changeScheduling'>>('pd.changeScheduling', {
      action: true,
      scheduler: true,
      start: true,
      end: true,
      storeId: true,
      limit: true,
    }),
  ],
  [
    'controlLogBackup',
    optionNames<Request<'controlLogBackup'>>('pd.controlLogBackup', {
      action: true,
      revision: true,
      info: true,
      startTs: true,
      wantedTs: true,
      baseTs: true,
      isBasePending: true,
      isWriteOnce: true,
    }),
  ],
])

/** A view of `pd` whose new requests reject, as those of a closed PD client do, once `isClosed` returns true. */
export function pdUntil(pd: PdClient, isClosed: () => boolean, warnings: Warnings): PdClient {
  return new Proxy(pd, {
    get: (_, name) => {
      const member: unknown = Reflect.get(pd, name)
      if (typeof member !== 'function' || name in Object.prototype) return member
      return (...given: unknown[]): unknown => {
        const known = requestNames.get(name)
        if (known !== undefined) warnings.checkOptions(known, given[0])
        return isClosed() && !localMethods.has(name)
          ? Promise.reject(new PdUnavailableError(`${String(name)}: the PD client is closed`))
          : Reflect.apply(member, pd, given)
      }
    },
  })
}
