import t from 'tap'
import type { Client } from '../../src/common/flow/quota.js'
import { ok } from '../../src/common/result.js'
import type { EtcdAccess } from '../../src/gateway/etcd/etcd-access.js'
import { watchStreams } from '../../src/gateway/etcd/watch-stream.js'
import { RunningRequests } from '../../src/gateway/kv/running-requests.js'
import { BarrierQuota } from '../../src/tenancy/pd/barrier-quota.js'
import { withRoleLimits } from '../../src/tenancy/store/role-limits.js'
import type { RpcHandler, RpcHandlerContext } from '../../src/transport/api.js'
import type { RpcName } from '../../src/wire/messages.js'
import { certified } from '../clients.js'

/** @returns the kind of error; undefined while there is no response */
function outcome<N extends RpcName>(
  handler: RpcHandler<N> | undefined,
  request: object,
  client: Client,
): string | undefined {
  let kind: string | undefined
  handler!(
    request as never,
    result => {
      kind = result.ok ? 'ok' : result.error.kind
    },
    { role: 'client', ...client } as RpcHandlerContext,
  )
  return kind
}

function countUntil(isRefused: (at: number) => boolean): number {
  let at = 0
  while (!isRefused(at)) at++
  return at
}

t.test('GC barriers', async t => {
  const owners = new Set<string>()
  const handler = new BarrierQuota(['reader', 'writer']).guard(
    () => [...owners],
    ({ owner, ttlMs }, respond) => {
      if (ttlMs === 0) owners.delete(owner)
      else owners.add(owner)
      respond(ok({} as never))
    },
  )
  // PD's gateway sends the barriers of all gRPC clients on one connection.
  const set = (owner: string, remote = 'gateway', ttlMs = 1_000) => outcome(handler, { owner, ttlMs }, { remote })
  t.equal(
    countUntil(at => set(`${at % 2 ? 'global:' : ''}reader/writer/${at}`) !== 'ok'),
    784,
  )
  t.same(
    [set('reader/writer/0'), set('reader/new'), set('writer/a'), set('gc_worker')],
    ['ok', 'InvalidArgument', 'ok', 'ok'],
  )
  t.equal(
    countUntil(at => set(`service-${at}`, 'plaintext') !== 'ok'),
    209,
  )
  t.equal(set('backup', 'another'), 'ok')
  t.equal(set('reader/writer/0', 'gateway', 0), 'ok')
})

t.test('GC barriers that are still in the log', async t => {
  const handler = new BarrierQuota(['reader']).guard(
    () => [],
    () => {},
  )
  const set = (owner: string) => outcome(handler, { owner, ttlMs: 1_000 }, { remote: 'gateway' })
  t.equal(
    countUntil(() => set('reader/same') !== undefined),
    784,
  )
  t.equal(set('backup'), undefined)
})

t.test('watch polls and transactional commands', async t => {
  const open: (() => void)[] = []
  const keep = (_request: unknown, respond: (result: never) => void): void => {
    open.push(() => {
      respond(ok({}) as never)
    })
  }
  const handlers = withRoleLimits({ KvWatch: keep, KvCheckTxnStatus: keep, KvPessimisticLock: keep }, 64)
  const reader = (at: number): Client => certified('reader', 'read-only', String(at))
  for (const handler of [handlers.KvWatch, handlers.KvCheckTxnStatus] as RpcHandler<RpcName>[]) {
    t.equal(
      countUntil(at => outcome(handler, {}, reader(at)) === 'ServerIsBusy'),
      49,
    )
    t.equal(outcome(handler, {}, certified('writer', 'read-write')), undefined)
    t.equal(outcome(handler, {}, certified('ops', 'admin')), undefined)
  }
  t.equal(outcome(handlers.KvPessimisticLock, { keys: [] }, reader(0)), 'ServerIsBusy')
  for (const respond of open.splice(0)) respond()
  t.equal(outcome(handlers.KvWatch, {}, reader(0)), undefined)
})

t.test('running gRPC requests', async t => {
  const running = new RunningRequests(64 << 12)
  const caller = (client: Client) => ({ remote: client.remote, arrivedAtMs: 0, bytes: 0, call: client as never })
  t.equal(
    countUntil(at => !running.enter(caller(certified('reader', 'read-only', String(at))))),
    49,
  )
  t.equal(
    countUntil(() => !running.enter(caller({ remote: 'a' }))),
    13,
  )
  t.ok(running.enter(caller({ remote: 'b' })))
})

t.test('etcd watchers', async t => {
  const access = {
    env: { clock: { monotonicMs: () => 0 } },
    etcd: { state: { history: { revision: 0n, compactRevision: 0n } } },
    serve: (run: unknown) => run,
    follow: () => Promise.resolve(),
    header: () => ({}),
    viewOf: () => ({}),
  }
  const serve = watchStreams(access as unknown as EtcdAccess, 64).Watch as (stream: unknown) => Promise<void>
  const createRequest = {
    key: Uint8Array.of(1),
    rangeEnd: new Uint8Array(),
    startRevision: 1n,
    watchId: 0n,
    filters: [],
  }
  const ends: (() => void)[] = []
  /** Requests 64 watchers on a stream that stays open. @returns how many were created */
  const watch = (client: Client): Promise<number> =>
    new Promise(resolve => {
      let created = 0
      void serve({
        call: { ...client, metadata: () => undefined },
        send: ({ canceled }: { canceled?: boolean }) => Promise.resolve((created += Number(canceled !== true))),
        async *[Symbol.asyncIterator]() {
          for (let count = 0; count < 64; count++) yield { createRequest }
          resolve(created)
          await new Promise<void>(end => ends.push(end))
        },
      })
    })
  const reader = (remote: string): Client => certified('reader', 'read-only', remote)
  t.same([await watch(reader('a')), await watch(reader('b')), await watch(certified('tidb', 'admin'))], [49, 0, 14])
  for (const end of ends) end()
  await new Promise(resolve => {
    setImmediate(resolve)
  })
  t.equal(await watch(reader('c')), 49)
})
