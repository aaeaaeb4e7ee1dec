/** What TiDB and client-rust need of a store beyond reads and writes, in both API versions. */
import protobuf from 'protobufjs'
import t from 'tap'
import { limits } from '../../src/common/flow/limits.js'
import type { BackupResponse } from '../../src/kvproto/generated/backup.js'
import type { ChangeDataEvent } from '../../src/kvproto/generated/cdcpb.js'
import { ConflictReason, Op } from '../../src/kvproto/generated/kvrpcpb.js'
import type { BatchCommandsRequest, BatchCommandsResponse } from '../../src/kvproto/generated/tikvpb.js'
import { Status } from '../../src/gateway/grpc/call.js'
import { codecOf, methodsOf, type Sent } from '../../src/kvproto/proto-codec.js'
import { expiryAt, roundedDown } from '../../src/rawkv/codec.js'
import { rounds } from '../long.js'
import { seededRandom } from '../raft/random.js'
import { GrpcCluster } from './grpc-cluster.js'
import { framed, RawGrpc, until } from './raw-grpc.js'

/** farm.Fingerprint64 of github.com/dgryski/go-farm, which client-go uses. */
const fingerprints = { a: 12917804110809363939n, b: 11795596070477164822n }
const batchPath = '/tikvpb.Tikv/BatchCommands'
const batches = codecOf<BatchCommandsRequest>('tikvpb.BatchCommandsRequest')

for (const api of [1, 2] as const) {
  await t.test(`API V${api}`, async t => {
    const faults: unknown[] = []
    const grpc = await GrpcCluster.start(api, {
      log: (_node, level, ...line) => {
        if (level === 'error') faults.push(line)
      },
    })
    t.teardown(() => grpc.close())
    const { tikv } = grpc
    const key = (name: string): Buffer => grpc.key('txn', name)
    const context = await grpc.contextOf('txn', key('a'))
    const lock = (names: readonly string[], ts: bigint, more = {}) =>
      tikv.call('KvPessimisticLock', {
        context,
        mutations: names.map(name => ({ op: Op.PessimisticLock, key: key(name) })),
        primaryLock: key(names[0]!),
        startVersion: ts,
        forUpdateTs: ts,
        lockTtl: 600_000n,
        ...more,
      })

    const tagged = (tag: string): object => ({ context: { ...context, resourceGroupTag: Buffer.from(tag) } })

    await t.test('lock waits are listed, and a deadlock carries the hash of the key that the victim holds', async t => {
      const first = await grpc.timestamp()
      const second = await grpc.timestamp()
      await Promise.all([lock(['a'], first), lock(['b'], second)])
      const waiting = until(async () => (await lock(['b'], first, tagged('first'))).errors.length === 0)
      let entries: unknown[] = []
      await until(async () => (entries = [...(await tikv.call('GetLockWaitInfo', { context })).entries]).length > 0)
      t.match(entries, [
        {
          txn: first,
          waitForTxn: second,
          key: key('b'),
          keyHash: fingerprints.b,
          resourceGroupTag: Buffer.from('first'),
        },
      ])
      if (api === 2)
        t.same(
          (await tikv.call('GetLockWaitInfo', { context: { ...context, keyspaceId: 1 } })).entries,
          [],
          'another keyspace',
        )
      await until(async () => {
        const deadlock = (await lock(['a'], second, tagged('second'))).errors[0]?.deadlock
        return (
          deadlock !== undefined &&
          t.match(deadlock, {
            deadlockKey: key('b'),
            deadlockKeyHash: fingerprints.b,
            waitChain: [{ keyHash: fingerprints.b }, { keyHash: fingerprints.a }],
          }) &&
          t.same(
            deadlock.waitChain.map(entry => Buffer.from(entry.resourceGroupTag).toString()),
            ['first', 'second'],
          )
        )
      })
      await tikv.call('KVPessimisticRollback', { context, keys: [key('b')], startVersion: second, forUpdateTs: second })
      await waiting
    })

    await t.test('after a rollback a waiter gets a write conflict, and the lock only with fair locking', async t => {
      for (const wakeUpMode of [0, 1]) {
        const name = `w${wakeUpMode}`
        // Repeated if the wait times out, or ends, before it is seen.
        await until(async () => {
          const holder = await grpc.timestamp()
          const waiter = await grpc.timestamp()
          const release = (ts: bigint) =>
            tikv.call('KVPessimisticRollback', { context, keys: [key(name)], startVersion: ts, forUpdateTs: ts })
          await lock([name], holder)
          let isOver = false
          const waiting = lock([name], waiter, { wakeUpMode }).finally(() => {
            isOver = true
          })
          await until(
            async () =>
              isOver || (await tikv.call('GetLockWaitInfo', { context })).entries.some(({ txn }) => txn === waiter),
          )
          await release(holder)
          const { errors } = await waiting
          if (errors[0]?.locked !== undefined) return false
          const conflict = {
            startTs: waiter,
            conflictTs: holder,
            conflictCommitTs: 0n,
            key: key(name),
            reason: ConflictReason.PessimisticRetry,
          }
          if (wakeUpMode === 0) t.match(errors, [{ conflict }])
          const { info } = await tikv.call('MvccGetByKey', { context, key: key(name) })
          t.equal(info?.lock?.startTs, wakeUpMode === 0 ? undefined : waiter)
          await release(waiter)
          return true
        })
      }
    })

    await t.test('MvccGetByStartTs finds the first key of a transaction, behind pages of other versions', async t => {
      const write = async (names: readonly string[], isCommitted: boolean): Promise<bigint> => {
        const startVersion = await grpc.timestamp()
        const keys = names.map(key)
        await tikv.call('KvPrewrite', {
          context,
          startVersion,
          mutations: keys.map(one => ({ key: one, value: one })),
          primaryLock: keys[0],
        })
        if (isCommitted)
          await tikv.call('KvCommit', { context, startVersion, keys, commitVersion: await grpc.timestamp() })
        return startVersion
      }
      await write(
        Array.from({ length: 1_100 }, (_, at) => `start/a${at}`),
        true,
      )
      const committed = await write(['start/c', 'start/b'], true)
      const locked = await write(['start/d'], false)
      const find = (startTs: bigint, more = {}) =>
        tikv.call('MvccGetByStartTs', { context: { ...context, ...more }, startTs })
      t.match(await find(committed), {
        key: key('start/b'),
        info: { writes: [{ startTs: committed, shortValue: key('start/b') }] },
      })
      t.match(await find(locked), { key: key('start/d'), info: { lock: { startTs: locked, primary: key('start/d') } } })
      t.match(await find(await grpc.timestamp()), { error: /^$/, key: { length: 0 }, info: undefined })
      if (api === 2) t.equal((await find(committed, { keyspaceId: 1 })).info, undefined, 'another keyspace')
    })

    if (api === 2)
      await t.test("a TTL counts from the start of the current second, except for karst's own client", async t => {
        t.same(
          [7_000, 7_001, 7_999]
            .map(nowMs => [1, 2 ** 28 - 1].map(ttl => expiryAt(nowMs, roundedDown(ttl)) - ttl))
            .flat(),
          Array(6).fill(7),
        )
        t.equal(expiryAt(7_500, roundedDown(2 ** 31 - 1)), 7 + 2 ** 31 - 1)
        const keys = ['put', 'batch', 'cas', 'own'].map(name => grpc.key('raw', name))
        const raw = { context: await grpc.contextOf('raw', keys[0]!), value: keys[0]! }
        const ttlOf = async (at: number): Promise<bigint> =>
          (await tikv.call('RawGetKeyTTL', { ...raw, key: keys[at]! })).ttl
        const own = grpc.cluster.client().raw
        // Only a round that stays inside one second has an exact result. The first ones may precede the cluster feature.
        await until(async () => {
          await tikv.call('RawDelete', { ...raw, key: keys[2]! })
          const startMs = Date.now()
          await Promise.all([
            tikv.call('RawPut', { ...raw, key: keys[0]!, ttl: 1n }),
            tikv.call('RawBatchPut', { ...raw, pairs: [{ key: keys[1]! }], ttls: [1n] }),
            tikv.call('RawCompareAndSwap', { ...raw, key: keys[2]!, previousNotExist: true, ttl: 1n }),
            own.put('own', 'v', { ttlSeconds: 1 }),
          ])
          const left = await Promise.all([0, 1, 2, 3].map(ttlOf))
          return Math.floor(startMs / 1_000) === Math.floor(Date.now() / 1_000) && left.join() === '1,1,1,2'
        })
        const endMs = (Math.floor(Date.now() / 1_000) + 1) * 1_000
        await until(() => Date.now() >= endMs)
        t.same((await tikv.call('RawBatchGet', { ...raw, keys: keys.slice(0, 3) })).pairs, [])
      })

    await t.test('reads and writes report execution details', async t => {
      const startVersion = await grpc.timestamp()
      const keys = [key('d1'), key('d2')]
      const mutations = keys.map(one => ({ key: one, value: one }))
      const prewrite = await tikv.call('KvPrewrite', { context, mutations, primaryLock: keys[0]!, startVersion })
      const version = await grpc.timestamp()
      const commit = await tikv.call('KvCommit', { context, keys, startVersion, commitVersion: version })
      const reads = [
        await tikv.call('KvGet', { context, key: keys[0]!, version }),
        await tikv.call('KvBatchGet', { context, keys, version }),
      ]
      t.same(
        reads.map(read => read.execDetailsV2?.scanDetailV2?.processedVersions),
        [1n, 2n],
      )
      for (const { execDetailsV2 } of reads) {
        const { waitWallTimeNs, processWallTimeNs, totalRpcWallTimeNs } = execDetailsV2!.timeDetailV2!
        t.ok(waitWallTimeNs > 0n && processWallTimeNs > 0n, 'TiDB charges only the read itself to a resource group')
        t.equal(waitWallTimeNs + processWallTimeNs, totalRpcWallTimeNs)
      }
      const others = await Promise.all(
        (
          [
            'KvBatchRollback',
            'KVPessimisticRollback',
            'KvResolveLock',
            'KvTxnHeartBeat',
            'KvCheckTxnStatus',
            'KvCheckSecondaryLocks',
            'KvBufferBatchGet',
          ] as const
        ).map(name =>
          tikv.call(name, {
            context,
            keys,
            startVersion,
            version,
            forUpdateTs: version,
            commitVersion: version,
            lockTs: startVersion,
            primaryKey: keys[0]!,
            primaryLock: keys[0]!,
          } as never),
        ),
      )
      t.ok(
        [prewrite, commit, ...reads, ...others].every(
          ({ execDetailsV2 }) => execDetailsV2!.timeDetailV2!.totalRpcWallTimeNs > 0n,
        ),
      )
    })

    await t.test('a request may have more keys than the store takes at a time', async t => {
      const names = Array.from({ length: limits.batchKeysMax + 3 }, (_, at) => `k${String(at).padStart(5, '0')}`)
      const raw = {
        context: await grpc.contextOf('raw', grpc.key('raw', 'k')),
        keys: names.map(name => grpc.key('raw', `raw${name}`)),
      }
      t.same(await tikv.call('RawBatchPut', { ...raw, pairs: raw.keys.map(one => ({ key: one, value: one })) }), {})
      t.equal((await tikv.call('RawBatchGet', raw)).pairs.length, names.length)
      t.same(await tikv.call('RawBatchDelete', raw), {})
      t.equal((await tikv.call('RawBatchGet', raw)).pairs.length, 0)

      const startVersion = await grpc.timestamp()
      const locked = await lock(names, startVersion, { checkExistence: true })
      t.same([locked.errors, locked.notFounds.length], [[], names.length])
      t.ok(
        (await lock(names.slice(-1), await grpc.timestamp(), { waitTimeout: -1n })).errors[0]?.locked,
        'the last key is locked',
      )
      const keys = names.map(key)
      const prewrite = (some: readonly Buffer[]) =>
        tikv.call('KvPrewrite', {
          context,
          mutations: some.map(one => ({ key: one })),
          pessimisticActions: some.map(() => 1),
          primaryLock: keys[0]!,
          startVersion,
          forUpdateTs: startVersion,
        })
      for (const some of [keys.slice(0, 9_000), keys.slice(9_000)]) t.same((await prewrite(some)).errors, [])
      t.equal((await tikv.call('KvCheckSecondaryLocks', { context, keys, startVersion })).locks.length, names.length)
      const partly = await tikv.call('KvCheckSecondaryLocks', { context, keys: [...keys, key('never')], startVersion })
      t.same(
        [partly.locks.length, partly.commitTs, partly.error],
        [0, 0n, undefined],
        'a missing lock in the last part means rolled back',
      )
    })

    const client = new RawGrpc(t, grpc.cluster.stores[0]!.grpcAddress)
    const batch = async (bytes: Uint8Array): Promise<BatchCommandsResponse['responses']> =>
      (await client.call(batchPath, framed(bytes))).messages.flatMap(
        message => codecOf<BatchCommandsResponse>('tikvpb.BatchCommandsResponse').decode(message).responses,
      )

    await t.test('requested health feedback is also attached to the batch message', async t => {
      const { messages } = await client.call(
        batchPath,
        framed(batches.encode({ requests: [{ GetHealthFeedback: {} }], requestIds: [1n] })),
      )
      const { healthFeedback } = codecOf<BatchCommandsResponse>('tikvpb.BatchCommandsResponse').decode(messages[0]!)
      t.match(healthFeedback, { storeId: context.peer!.storeId, slowScore: 1 })
    })

    await t.test('what is not supported gets a final error with its name', async t => {
      const final = (name: string): object => ({
        regionError: { message: new RegExp(`${name} is not supported`), raftEntryTooLarge: Object },
      })
      for (const cmd of [
        'Import',
        'GC',
        'FlashbackToVersion',
        'PrepareFlashbackToVersion',
        'RawCoprocessor',
      ] as const) {
        t.match(await batch(batches.encode({ requests: [{ [cmd]: {} }], requestIds: [1n] })), [{ [cmd]: final(cmd) }])
        t.match(await tikv.call(cmd === 'RawCoprocessor' ? cmd : `Kv${cmd}`, {}), final(cmd))
      }
      const foreign = await batch(
        batches.encode({ requests: [{ Get: { context: { clusterId: 1n } } }], requestIds: [1n] }),
      )
      t.match(foreign, [{ Get: { regionError: { message: /this is cluster/, raftEntryTooLarge: Object } } }])
      t.match(await batch(Buffer.from('0a040a0212ff1001', 'hex')), [
        { Get: { regionError: { message: /cannot decode/ } } },
      ])
      const rawFeed = framed(Buffer.of(0x10, 9, 0x58, 1))
      const [feed] = (await client.call('/cdcpb.ChangeData/EventFeed', rawFeed)).messages
      t.match(codecOf<ChangeDataEvent>('cdcpb.ChangeDataEvent').decode(feed!).events, [
        { regionId: 9n, error: { compatibility: Object } },
      ])
      const [backup] = (await client.call('/backup.Backup/backup', framed(Buffer.alloc(0)))).messages
      t.match(
        codecOf<BackupResponse>('backup.BackupResponse').decode(backup!).error?.msg,
        /does not support this kind of storage/,
      )
    })

    await t.test(
      'a batch command that is newer than our .proto gets a final error under its own field number',
      async t => {
        const newer = protobuf
          .parse(`syntax = "proto3";
        message RegionError { string message = 1; optional bytes raft_entry_too_large = 9; }
        message Body { RegionError region_error = 1; }
        message Command { oneof cmd { Body get = 1; Body next = 41; Body fork = 1000; } }
        message Batch { repeated Command commands = 1; repeated uint32 ids = 2; }`)
          .root.lookupType('Batch')
        const sent = newer
          .encode({ commands: [{ next: {} }, { get: {} }, { fork: {} }, {}], ids: [5, 6, 7, 8] })
          .finish()
        const byId = Object.fromEntries(
          (await client.call(batchPath, framed(sent))).messages.flatMap(message => {
            const { commands, ids } = newer.toObject(newer.decode(message)) as { commands: object[]; ids: number[] }
            return ids.map((id, at) => [id, commands[at]])
          }),
        )
        const final = (field: number): object => ({
          regionError: { message: new RegExp(`command ${field} of .* is not supported`), raftEntryTooLarge: Object },
        })
        t.match(byId, { 5: { next: final(41) }, 6: { get: Object }, 7: { fork: final(1000) } })
        t.strictSame(byId[8], {}, 'no command, so no response type')
      },
    )

    await t.test('damaged protobuf gets a response or a typed status, and the store keeps serving', async t => {
      const random = seededRandom(api)
      const below = (bound: number): number => random.below(bound)
      const fields = {
        context,
        key: key('f'),
        keys: [key('f')],
        startKey: key('f'),
        endKey: key('g'),
        limit: 3,
        version: 5n,
        startVersion: 5n,
        mutations: [{ key: key('f') }],
        primaryLock: key('f'),
        pairs: [{ key: key('f') }],
        waitTimeout: -1n,
        requests: [{ Get: { context, key: key('f') } }, { RawPut: { context, key: key('f') } }],
        requestIds: [1n, 1n << 60n],
      }
      const codes = new Set<number>()
      const methods = methodsOf('tikvpb.Tikv').filter(({ name }) => !/Split|Destroy/.test(name))
      const damage = async (some: typeof methods): Promise<void> => {
        await Promise.all(
          some.map(async ({ path, request }) => {
            const bytes = [...request.encode(fields as Sent<unknown>)]
            const noise = [
              [],
              [below(256)],
              [0xff, 0xff, 0xff, 0xff, 0x0f],
              Array<number>(11).fill(0x80),
              Array<number>(9_000).fill(0x7b),
            ]
            bytes.splice(below(bytes.length), below(3), ...noise[below(noise.length)]!)
            codes.add((await client.call(path, framed(Buffer.from(bytes)))).code)
          }),
        )
      }
      // A range delete with a damaged bound can be valid, and delete any key.
      const deletes = methods.filter(({ name }) => name.endsWith('DeleteRange'))
      for (let round = 0; round < rounds(2, 300); round++)
        await damage(methods.filter(method => !deletes.includes(method)))
      t.same((await tikv.call('KvGet', { context, key: key('d1'), version: await grpc.timestamp() })).value, key('d1'))
      for (let round = 0; round < rounds(2, 300); round++) await damage(deletes)
      t.same([...codes].sort(), [Status.OK, Status.INVALID_ARGUMENT])
      t.same(faults, [])
    })
  })
}
