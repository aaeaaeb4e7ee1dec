/** Once a restore has ended, no request of an earlier command, or an earlier attempt of its own, changes the cluster. */
import t, { type Test } from 'tap'
import { forgetRestore } from '../../src/backup/abandon.js'
import type { ClusterLink } from '../../src/backup/cluster-link.js'
import { fetchRegistry } from '../../src/backup/registry.js'
import { restoreBackup } from '../../src/backup/restore.js'
import { RestoreState } from '../../src/backup/restore-state.js'
import { restorePrefix } from '../../src/backup/spaces.js'
import { destroyRange } from '../../src/client/destroy-range.js'
import { RawClient } from '../../src/client/raw-client.js'
import { fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { overlaps } from '../../src/common/keys/key-range.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { err } from '../../src/common/result.js'
import { gcPauseBarrier, gcPauseOwners } from '../../src/meta/files/gc-pause.js'
import { keyspaceRanges, keyspacesOf } from '../../src/meta/keyspaces.js'
import { PdUnavailableError, type PdClient } from '../../src/pd/api.js'
import { keyspaceMax } from '../../src/rawkv/codec.js'
import { startCluster, type Cluster } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import type { Requests, RpcName } from '../../src/wire/messages.js'
import { useSteadyClock } from '../steady-clock.js'
import { noResponse, onFaultyLink, underCollectedDelete, type Fault, type Sent } from './faulty-link.js'
import { checksumOf, onCluster, pastClosure } from './kit.js'
import { markOther, other, putEtcd, remove, rule, startSource, unimplemented, work, type Command } from './late-kit.js'

useSteadyClock()
const { source, storage, restore, toPoint, abandon, fill, abandonFill, interrupt, halfFilled, disabled } =
  await startSource(t)

const onlyDefault: Command = link => restoreBackup(link, storage, { ...work, keyspace: 'DEFAULT' })
/** Stores accept a replay only during a GC pause, such as that of the next restore. */
const abandonAndPause: Command = async link => {
  await abandon(link)
  await link.pd.setGcBarrier(gcPauseBarrier(gcPauseOwners.br, await link.pd.tso(1)))
}

/** The stores run in this process, so this reaches their PD clients. */
const pdClients = Object.getPrototypeOf(source.client().pd) as PdClient
const { checkRestore } = pdClients
t.afterEach(() => void (pdClients.checkRestore = checkRestore))

/** Holds a request. @returns a function that lets it go on, and resolves to the server's response */
type Hold = (sent: Sent) => Promise<Sent['deliver']>
const onTheWay: Hold = sent => Promise.resolve(sent.deliver)
const afterTheCheck: Hold = sent =>
  new Promise(held => {
    pdClients.checkRestore = async function (this: PdClient, run: number): Promise<void> {
      pdClients.checkRestore = checkRestore
      await checkRestore.call(this, run)
      await new Promise<void>(release => held(() => (release(), response)))
    }
    const response = sent.deliver()
  })

const stateOf = (cluster: Cluster): Promise<object> =>
  onCluster(cluster, async link => ({
    rows: await checksumOf(cluster),
    etcd: (await link.callPd('PdExport', { after: utf8('/') })).rows.unpack().map(({ value }) => fromUtf8(value)),
    placement: await link.pd.getPlacement(),
    registry: (await fetchRegistry(link)).entries(),
    barriers: (await link.pd.getGcStatus()).barriers.flatMap(({ owner }) =>
      /^restore-\w{12}$/.test(owner) ? [] : owner,
    ),
    safePoint: (await link.pd.getGcStatus()).safePoint,
    mark: await new RestoreState(link).read(),
  }))

async function useAsClient(cluster: Cluster): Promise<void> {
  const put = (): Promise<unknown> => cluster.client().transact(txn => txn.put('new', 'client'))
  // A restore that has ended must have opened the keyspace.
  const mark = await onCluster(cluster, link => new RestoreState(link).read())
  await (mark === undefined ? put() : pastClosure(put))
  await onCluster(cluster, async link => {
    const isOpen = !keyspacesOf(await fetchRegistry(link)).closed.has(1)
    for (const keyspace of [0, keyspaceMax, ...(isOpen ? [1] : [])])
      await new RawClient(link.router, keyspace, link.timeoutMs).put('raw', 'client')
    await putEtcd(link, 'client')
    await link.pd.setPlacement(JSON.stringify([{ ...rule, index: 7 }]))
  })
}

const withoutStaging: Fault = ({ name }) => (name === 'StageRows' ? underCollectedDelete : undefined)

interface Case {
  readonly first: Command
  /** The first request of this kind that `matches` is held. */
  readonly name: RpcName
  readonly matches?: (request: never) => boolean
  /** Absent: the first command takes the request for lost, repeats it, and finishes. */
  readonly second?: Command
  readonly fault?: Fault
  readonly stores?: number
  readonly pd?: number
  /** Runs before the first command, before the second, and before the request goes on. */
  readonly around?: Partial<Record<'first' | 'second' | 'release', (cluster: Cluster) => Promise<unknown>>>
}

async function check(test: Test, hold: Hold, one: Case): Promise<void> {
  const { first, second, matches = () => true, around = {} } = one
  const target = await startCluster({ stores: one.stores ?? 1, pd: one.pd ?? 1 })
  test.teardown(() => target.close())
  await around.first?.(target)
  let release: Sent['deliver'] | undefined
  let before: object | undefined
  const goOn = async (): ReturnType<Sent['deliver']> => {
    await around.release?.(target)
    await useAsClient(target)
    before = await stateOf(target)
    return await release!()
  }
  const fault: Fault = async sent => {
    if (release !== undefined || sent.name !== one.name || !matches(sent.request as never))
      return await one.fault?.(sent)
    release = await hold(sent)
    if (second === undefined) return noResponse
    await around.second?.(target)
    await onCluster(target, second)
    return await goOn()
  }
  // The connection of the held request stays open until it has its response.
  const outcome = await onFaultyLink(target, fault, async link => {
    const ended = await first(link).then(() => 'finished', String)
    if (second === undefined) await goOn()
    return ended
  })
  test.same(await stateOf(target), before)
  test.match(outcome, second === undefined ? /^finished$/ : /another .*command has/)
}

const hasRows = ({ rows }: Requests['KvIngest' | 'KvReplay' | 'PdIngest']): boolean => rows.length > 0
const hasClientKeys = (range: Requests['KvDeleteRange']): boolean => overlaps(range, keyspaceRanges(0)[1])
/** The raw rows of keyspace 0 follow its transactional ones. */
const secondOne = (): (() => boolean) => {
  let count = 0
  return () => ++count === 2
}
const interrupted = { first: interrupt }
for (const [place, hold] of Object.entries({ 'on its way': onTheWay, "after the store's check": afterTheCheck })) {
  const cases: Readonly<Record<string, Case>> = {
    'an ingest': { first: restore, name: 'IngestFiles', matches: secondOne(), second: restore },
    'an ingest, with --keep-data': { first: restore, name: 'IngestFiles', matches: secondOne(), second: forgetRestore },
    'an ingest that its own command has repeated': { first: restore, name: 'RawIngest', fault: withoutStaging },
    'a raw batch': { first: restore, name: 'RawIngest', fault: withoutStaging, second: restore },
    'a transactional batch': {
      first: restore,
      name: 'KvIngest',
      matches: hasRows,
      fault: withoutStaging,
      second: abandon,
    },
    'a replay': { first: toPoint, name: 'KvReplay', matches: hasRows, second: abandonAndPause },
    'a destruction of --to': { first: toPoint, name: 'KvDeleteRange', matches: hasClientKeys, second: toPoint },
    'a destruction of abandon': { first: abandon, name: 'KvDeleteRange', second: abandon, around: interrupted },
    'a raw range deletion of abandon': {
      first: abandon,
      name: 'RawDeleteRange',
      second: abandon,
      around: interrupted,
    },
    'a raw deletion of abandon': { first: abandon, name: 'RawBatchDelete', second: abandon, around: interrupted },
    "a keyspace's ingest": { first: fill, name: 'IngestFiles', second: fill },
    "an abandoned keyspace's batch": { first: fill, name: 'RawIngest', fault: withoutStaging, second: abandonFill },
    "a destruction of a keyspace's abandon, once its number is restored": {
      first: abandonFill,
      name: 'KvDeleteRange',
      matches: secondOne(),
      second: link => abandonFill(link).then(() => fill(link)),
      around: halfFilled,
    },
    "a destruction of a keyspace's removal, once its number is restored": {
      first: remove,
      name: 'KvDeleteRange',
      matches: secondOne(),
      second: link => remove(link).then(() => fill(link)),
      around: disabled,
    },
    "a removal's own timed-out destruction, while a cluster's restore fills its number": {
      first: remove,
      name: 'KvDeleteRange',
      matches: secondOne(),
      around: { ...disabled, release: interrupt },
    },
    "the same, while a restore that replaces another's mark fills its number": {
      first: remove,
      name: 'KvDeleteRange',
      matches: secondOne(),
      around: { ...disabled, release: cluster => markOther(cluster).then(() => interrupt(cluster)) },
    },
    "a keyspace's batch that its own command has repeated": { first: fill, name: 'RawIngest', fault: withoutStaging },
  }
  for (const [what, one] of Object.entries(cases)) await t.test(`${what}, held ${place}`, t => check(t, hold, one))
}

const pdCases: Readonly<Record<string, Case>> = {
  'etcd keys': { first: restore, name: 'PdIngest', matches: hasRows, second: restore },
  'placement rules': { first: restore, name: 'SetPlacement', second: restore },
  'a new history': {
    first: restore,
    name: 'RestoreRegistry',
    matches: ({ registry }: Requests['RestoreRegistry']) => Buffer.from(registry).includes('histories'),
    second: restore,
  },
  'the GC pause': { first: toPoint, name: 'SetGcBarrier', second: toPoint },
  'the end of the GC pause': {
    first: toPoint,
    name: 'SetGcBarrier',
    matches: ({ owner, ts }: Requests['SetGcBarrier']) => owner === gcPauseOwners.karst && ts === tsZero,
    second: async link => {
      await abandon(link)
      await link.pd.setGcBarrier(gcPauseBarrier(gcPauseOwners.karst, await link.pd.tso(1)))
    },
  },
  'the safe point': { first: toPoint, name: 'RaiseSafePoint', second: abandon },
  'the first mark': { first: restore, name: 'MarkRestore', second: restore },
}
for (const [what, one] of Object.entries(pdCases))
  await t.test(`${what}, held on its way`, t => check(t, onTheWay, one))

await t.test('a write stays void if its store loses the leadership and regains it', async t => {
  const leadAt = (index: number) => (cluster: Cluster) =>
    onCluster(cluster, link =>
      waitFor('the transfer', patienceMs, async () => {
        const key = encodeBytes(utf8('r\0\0\0raw'))
        const toStoreId = cluster.stores[index]!.storeId as never
        if ((await link.leaderOf(key)).storeId === toStoreId) return true
        await link.call('TransferLeader', 'idempotentWrite', key, context => ({ context, toStoreId })).catch(String)
        return undefined
      }),
    )
  const around = { first: leadAt(0), second: leadAt(1), release: leadAt(0) }
  const one = { first: restore, name: 'RawIngest', fault: withoutStaging, second: restore, stores: 3, around } as const
  await check(t, afterTheCheck, one)
})

const splitAt = (link: ClusterLink, key: Uint8Array): Promise<unknown> =>
  link.call('SplitRegion', 'idempotentWrite', key, context => ({ context, keys: [key] }))
const events: Readonly<Record<string, Pick<Case, 'around' | 'pd'>>> = {
  'a split': {
    around: { second: cluster => onCluster(cluster, link => splitAt(link, encodeBytes(utf8('r\0\0\0s')))) },
  },
  'a restart of its store': { around: { second: cluster => cluster.killStore(0).then(() => cluster.startStore(0)) } },
  "a change of PD's leader": {
    pd: 3,
    around: {
      second: async cluster => {
        const { clientUrls } = (await cluster.client().pd.getMembers()).find(({ isLeader }) => isLeader)!
        await cluster.stopPd(cluster.pdAddresses.findIndex(address => clientUrls[0]!.endsWith(address)))
      },
    },
  },
}
for (const [what, event] of Object.entries(events)) {
  const one = { first: restore, name: 'RawIngest', fault: withoutStaging, second: restore, ...event } as const
  await t.test(`a write stays void after ${what}`, t => check(t, afterTheCheck, one))
}

/** A target whose keyspace 7 has a region of its own. `unreachable` makes the region of a key seem to have no leader. */
async function withNeighbour(
  test: Test,
): Promise<{ target: Cluster; unreachable: (key: Uint8Array) => Promise<Fault> }> {
  const target = await startCluster({ stores: 1 })
  test.teardown(() => target.close())
  await target.client({ keyspace: 7 }).raw.put('raw', 'client')
  const edges = [0, 7].flatMap(id => [keyspaceRanges(id)[0].start, keyspaceRanges(id)[0].end])
  for (const key of edges) await onCluster(target, link => splitAt(link, key))
  const unreachable = async (key: Uint8Array): Promise<Fault> => {
    const { regionId } = (await onCluster(target, link => link.leaderOf(key))).region
    const leaderless = {
      answered: true,
      result: err({ kind: 'NotLeader', regionId, leader: undefined } as const),
    } as const
    return ({ request }) => ((request as Requests['RawGet']).context?.regionId === regionId ? leaderless : undefined)
  }
  return { target, unreachable }
}

await t.test('a restore needs no region of the keyspaces that it does not fill', async t => {
  const { target, unreachable } = await withNeighbour(t)
  const fault = await unreachable(keyspaceRanges(7)[0].start)
  await t.resolves(onFaultyLink(target, fault, onlyDefault, 3_000))
})

await t.test('a write stays void if a restore of other keyspaces replaces its own', async t => {
  const [raw] = keyspaceRanges(1)
  const first = async (cluster: Cluster): Promise<void> => {
    for (const key of [raw.start, raw.end]) await onCluster(cluster, link => splitAt(link, key))
  }
  const second: Command = async link => {
    for (const range of keyspaceRanges(0)) await destroyRange(link.router, link.pd, range, link.timeoutMs)
    await onlyDefault(link)
  }
  const one = { first: restore, name: 'RawIngest', matches: secondOne(), fault: withoutStaging, second } as const
  await check(t, afterTheCheck, { ...one, around: { first } })
})

await t.test('--keep-data ends a restore whose region has no leader, with a warning', async t => {
  const { target, unreachable } = await withNeighbour(t)
  await interrupt(target)
  const fault = await unreachable(keyspaceRanges(0)[0].start)
  const { warnings } = await onFaultyLink(target, fault, forgetRestore, 3_000)
  t.match(warnings, [/may still take effect/])
  t.equal(await onCluster(target, link => new RestoreState(link).read()), undefined)
})

await t.test("a removal's repeated destruction cannot take effect during the next restore of its number", async t => {
  const target = await startCluster({ stores: 1 })
  t.teardown(() => target.close())
  await disabled.first(target)
  const isRaw = secondOne()
  let release: Sent['deliver'] | undefined
  const holding: Fault = async sent => {
    if (sent.name !== 'KvDeleteRange' || !isRaw()) return undefined
    release = await afterTheCheck(sent)
    return noResponse
  }
  const releasing: Fault = async ({ request }) => {
    if ((request as Requests['RestoreKeyspace']).restore?.includes('"isWritten":true')) await release!()
    return undefined
  }
  await onFaultyLink(target, holding, link => remove(link).then(() => onFaultyLink(target, releasing, fill)))
  t.same(
    await target
      .client({ keyspace: 1 })
      .raw.get('raw')
      .then(value => value && fromUtf8(value)),
    'restored',
  )
})

await t.test('a store that cannot reach PD refuses the write', async t => {
  const cutOff: Hold = sent =>
    Promise.resolve(async () => {
      pdClients.checkRestore = () => Promise.reject(new PdUnavailableError('no member responds'))
      const response = await sent.deliver()
      pdClients.checkRestore = checkRestore
      t.match(response, { result: { error: { kind: 'ServerIsBusy' } } })
      return response
    })
  await check(t, cutOff, { first: fill, name: 'IngestFiles', second: fill })
})

await t.test("a command's own attempt is refused before its keyspace opens", async t => {
  const target = await startCluster({ stores: 1 })
  t.teardown(() => target.close())
  let [lost, response]: [Sent | undefined, unknown] = [undefined, undefined]
  const fault: Fault = async sent => {
    if ((sent.request as Requests['RestoreKeyspace']).action === 'finish') response = await lost!.deliver()
    if (sent.name !== 'RawIngest' || lost !== undefined) return await withoutStaging(sent)
    lost = sent
    return noResponse
  }
  await onFaultyLink(target, fault, fill)
  t.match(response, { result: { error: { kind: 'InvalidArgument', reason: /or it has ended/ } } })
})

await t.test('abandon does not continue a restore that ended after it had found the mark in PD alone', async t => {
  const first = async (cluster: Cluster): Promise<void> => {
    await interrupt(cluster)
    await onCluster(cluster, link => link.metadata.delete('karst-restore/record'))
  }
  await check(t, onTheWay, { first: abandon, name: 'RawCas', second: restore, around: { first } })
})

await t.test('a failure of the check after the claim says how to go on, and leaves the mark', async t => {
  const target = await startCluster({ stores: 1 })
  t.teardown(() => target.close())
  let isClaimed = false
  const refusing: Fault = ({ name }) => {
    isClaimed ||= name === 'RawCas'
    return isClaimed && name === 'RawExport' ? unimplemented : undefined
  }
  await t.rejects(onFaultyLink(target, refusing, restore), {
    code: 'Unsupported',
    message: /\nthe restore of backup .* is unfinished.*karst backup abandon/,
  })
  t.match(await onCluster(target, restore), { isResumed: true })
})

for (const [kind, command] of Object.entries({ restore, 'restore to a point': toPoint })) {
  await t.test(`a ${kind} keeps the mark of another that writes its first row meanwhile`, async t => {
    const target = await startCluster({ stores: 1 })
    t.teardown(() => target.close())
    await markOther(target)
    let isWritten = false
    const fault: Fault = async ({ name }) => {
      if (name !== 'RawCas' || isWritten) return undefined
      isWritten = true
      await target.client().raw.put('raw', 'other')
      return undefined
    }
    await t.rejects(onFaultyLink(target, fault, command), { code: 'TargetNotEmpty' })
    t.match(await onCluster(target, link => new RestoreState(link).read()), { name: 'other' })
  })
}

await t.test('a record with malformed prefixes can be given up', async t => {
  const target = await startCluster({ stores: 1 })
  t.teardown(() => target.close())
  for (const prefixes of [['zz'], '78', [7]]) {
    await onCluster(target, async link => {
      await link.metadata.put(`${restorePrefix}record`, JSON.stringify({ ...other, run: 'ab', prefixes }))
      await forgetRestore(link)
      t.equal(await new RestoreState(link).read(), undefined)
    })
  }
})
