/** PD's global config: named values under a path of the etcd store. */
import { prefixEnd, utf8 } from '../../common/encoding/bytes.js'
import { deleteOp, etcdFailures, putOp, readKeys, spanOf } from '../../pd/api.js'
import { EventType as EtcdEvent } from '../../kvproto/generated/etcdserverpb.js'
import { ErrorType, EventType, type GlobalConfigItem, type PDService } from '../../kvproto/generated/pdpb.js'
import { CallError, Status, type StreamCalls, type UnaryCalls } from '../grpc/call.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import { refusedHeader } from '../pd/pd-calls.js'
import type { EtcdAccess } from './etcd-access.js'
import { EventCursor, streamEvents, type WatchEvent } from './event-cursor.js'

const defaultPath = '/global/config/'
const namesMax = 1_024
const loadedBytesMax = 16 << 20

const keyOf = (path: string, name: string): Uint8Array => utf8((path || defaultPath).replace(/\/?$/, '/') + name)
const nameOf = (key: Uint8Array): string => new TextDecoder().decode(key)

function prefixOf(path: string): { readonly key: Uint8Array; readonly rangeEnd: Uint8Array } {
  const key = utf8(path || defaultPath)
  return { key, rangeEnd: prefixEnd(key) }
}

function opOf(path: string, { name, kind, value, payload }: GlobalConfigItem) {
  if (kind === EventType.DELETE) return deleteOp({ key: keyOf(path, name) })
  if (kind === EventType.PUT) return putOp({ key: keyOf(path, name), value: value === '' ? payload : utf8(value) })
  throw new CallError(Status.INVALID_ARGUMENT, `the change of "${name}" has kind ${kind}, and must be PUT or DELETE`)
}

export const globalConfigCalls = (
  access: EtcdAccess,
): Pick<UnaryCalls<PDService>, 'StoreGlobalConfig' | 'LoadGlobalConfig'> => ({
  StoreGlobalConfig: access.serve(async ({ configPath, changes }, { call }) => {
    const success = changes.map(item => opOf(configPath, item))
    await access.checkWrites(call, success)
    await access.etcd.txn({ compare: [], success, failure: [] })
    return {}
  }),
  LoadGlobalConfig: access.serve(async ({ configPath, names }, { call }) => {
    if (names.length === 0) {
      const {
        kvs,
        header: { revision },
      } = access.viewOf(call).response(await readKeys(access.etcd, prefixOf(configPath)))
      return { revision, items: kvs.map(({ key, value }) => ({ name: nameOf(key), payload: value })) }
    }
    const tooMuch = new CallError(
      Status.RESOURCE_EXHAUSTED,
      `a call loads at most ${namesMax} names and ${loadedBytesMax} bytes`,
    )
    if (names.length > namesMax) throw tooMuch
    const found = await Promise.all(
      names.map(
        async name =>
          access.viewOf(call).response(await readKeys(access.etcd, { key: keyOf(configPath, name) })).kvs[0]?.value,
      ),
    )
    if (found.reduce((sum, value) => sum + (value?.length ?? 0), 0) > loadedBytesMax) throw tooMuch
    return {
      items: names.map((name, at) =>
        found[at] !== undefined
          ? { name, payload: found[at] }
          : { name, error: { type: ErrorType.GLOBAL_CONFIG_NOT_FOUND, message: `key ${name} not found` } },
      ),
    }
  }),
})

/** A deletion carries the last value. */
const changeOf = ({ type, kv, prevKv }: WatchEvent): Sent<GlobalConfigItem> =>
  type === EtcdEvent.DELETE
    ? { name: nameOf(kv.key), kind: EventType.DELETE, payload: prevKv?.value }
    : { name: nameOf(kv.key), payload: kv.value }

export const globalConfigStreams = (access: EtcdAccess): Pick<StreamCalls<PDService>, 'WatchGlobalConfig'> => ({
  WatchGlobalConfig: access.serve(async ({ configPath, revision }, stream) => {
    const { etcd } = access
    await etcd.sync()
    const cursor = new EventCursor(etcd, spanOf(prefixOf(configPath)), revision, true, access.viewOf(stream.call))
    const isCompacted = await streamEvents(access, stream.call, cursor, events =>
      stream.send({ changes: events.map(changeOf), revision: events.at(-1)!.kv.modRevision }),
    )
    if (!isCompacted) return
    const reason = `the watched revision is compacted, and the oldest is ${etcd.state.history.compactRevision}: load the config again`
    await stream.send({ header: refusedHeader(etcd.status.clusterId, 'DATA_COMPACTED', reason) })
    throw new CallError(Status.OUT_OF_RANGE, etcdFailures.compacted.message)
  }),
})
