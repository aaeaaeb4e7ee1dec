import { deleteKeys, etcdFailures, putKey, putOp, readKeys, spanOf } from '../../pd/api.js'
import {
  ErrorType,
  type GetRequest,
  type MetaStorageService,
  type ResponseHeader,
} from '../../kvproto/generated/meta_storagepb.js'
import type { StreamCalls, UnaryCalls } from '../grpc/call.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import { checkCluster } from '../pd/pd-calls.js'
import type { EtcdAccess } from './etcd-access.js'
import { EventCursor, streamEvents } from './event-cursor.js'
import { claimed } from './kv-calls.js'

/** @throws CallError if the client means another cluster */
function headerFor(
  access: EtcdAccess,
  request: Pick<GetRequest, 'header'>,
): (revision?: bigint) => Sent<ResponseHeader> {
  const { clusterId } = access.etcd.status
  checkCluster({ clusterId }, request.header)
  return (revision = access.etcd.state.history.revision) => ({ clusterId, revision })
}

export const metaStorageCalls = (access: EtcdAccess): UnaryCalls<MetaStorageService> => ({
  Get: access.serve(async (request, caller) => {
    const [header, { key, rangeEnd, limit, revision }] = [headerFor(access, request), request]
    const response = claimed(await readKeys(access.etcd, { key, rangeEnd, limit, revision }), caller)
    return { ...access.viewOf(caller.call).response(response), header: header(response.header.revision) }
  }),
  Put: access.serve(async (request, caller) => {
    const [header, { key, value, lease, prevKv }] = [headerFor(access, request), request]
    await access.checkWrites(caller.call, [putOp({ key, value })])
    const response = await putKey(access.etcd, { key, value, lease, prevKv })
    return { ...access.viewOf(caller.call).response(response), header: header(response.header.revision) }
  }),
  Delete: access.serve(async (request, caller) => {
    const header = headerFor(access, request)
    const response = await deleteKeys(access.etcd, request)
    return { ...access.viewOf(caller.call).response(response), header: header(response.header.revision) }
  }),
})

export const metaStorageStreams = (access: EtcdAccess): StreamCalls<MetaStorageService> => ({
  Watch: access.serve(async (request, stream) => {
    const header = headerFor(access, request)
    await access.etcd.sync()
    const cursor = new EventCursor(
      access.etcd,
      spanOf(request),
      request.startRevision,
      request.prevKv,
      access.viewOf(stream.call),
    )
    if (!(await streamEvents(access, stream.call, cursor, events => stream.send({ header: header(), events })))) return
    const error = { type: ErrorType.DATA_COMPACTED, message: etcdFailures.compacted.message }
    await stream.send({ header: { ...header(), error }, compactRevision: access.etcd.state.history.compactRevision })
  }),
})
