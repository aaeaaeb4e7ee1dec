import type { Env } from '../../src/common/env.js'
import { storeId } from '../../src/common/ids.js'
import type { Identity } from '../../src/common/roles.js'
import { V1Keys, type V1Api } from '../../src/gateway/keys/v1-keys.js'
import type { CallContext } from '../../src/gateway/grpc/call.js'
import { FastPath } from '../../src/gateway/kv/fast-path.js'
import { RunningRequests } from '../../src/gateway/kv/running-requests.js'
import { StoreCalls } from '../../src/gateway/kv/store-calls.js'
import { testEnv } from './raw-grpc.js'

/** Whether the fast path of store 1 in cluster 5 sends a request for this tikvpb.BatchedRequest. */
export function isFast(command: Uint8Array, api?: V1Api, env: Env = testEnv().env, identity?: Identity): boolean {
  let isSent = false
  const handler = (): void => {
    isSent = true
  }
  const options = {
    env,
    handlers: {
      RawGet: handler,
      RawPut: handler,
      RawScan: handler,
      KvGet: handler,
      KvPrewrite: handler,
      KvCommit: handler,
      KvBatchRollback: handler,
      KvPessimisticLock: handler,
    },
    coprocessor: {
      run: () => {
        handler()
        return () => undefined
      },
    },
    v1Keys: api && new V1Keys(api),
    storeId: () => storeId(1),
    clusterId: () => 5n,
  }
  const caller = {
    remote: 'test',
    arrivedAtMs: 0,
    bytes: command.length,
    ...(identity && { call: { identity, signal: new AbortController().signal } as CallContext }),
  }
  new FastPath(options, new StoreCalls(options), new RunningRequests(1 << 30)).run(command, caller, () => {})
  return isSent
}
