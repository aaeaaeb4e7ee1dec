/** The decision whether a process can stop, against modelled responses. cli/ctl/can-stop.test.ts has a running cluster. */
import t, { type Test } from 'tap'
import type { Connection } from '../../src/client/connect/connection.js'
import { paced } from '../../src/health/can-stop-page.js'
import { obstaclesToMaintenance, obstaclesToStop, type StopTarget } from '../../src/health/can-stop.js'
import { suspectsMax } from '../../src/health/catch-up.js'
import { regionsMax } from '../../src/health/lagging-replicas.js'
import { nodeLabel } from '../../src/meta/nodes.js'
import { problemKinds, problemRowOf } from '../../src/meta/problems.js'
import { PdUnavailableError } from '../../src/pd/api.js'
import type { Requests } from '../../src/wire/messages.js'

interface Case {
  /** The role of region 7's replica on each store from 1 on: voter, learner, incoming, demoting or none. Store 2 leads. */
  readonly roles?: string
  /** The stores whose replica gains one entry for each request, while 1,000 are missing. */
  readonly behind?: readonly number[]
  readonly isLeaderless?: boolean
  /** A store, or with 7 and 8 the PD members pd-2 and pd-3. */
  readonly silent?: number
  /** PD does not consider it up. */
  readonly down?: number
  /** It still has an earlier peer of the region. */
  readonly replaced?: number
  /** Store 5 keeps a replica with peers on stores 1, 3 and 5. It was removed from region 7, or its region 6 was merged into that. */
  readonly stale?: 'removed' | 'merged'
  /** What PD adds to its explanation, by subject. */
  readonly explained?: Readonly<Record<string, object>>
  readonly isMaintenance?: boolean
  /** It responds to pings only. */
  readonly starting?: number
  readonly suspects?: number
  readonly problems?: readonly object[]
  readonly target?: StopTarget
}

const roleNames: Readonly<Record<string, string>> = { v: 'voter', l: 'learner', i: 'incomingVoter', d: 'demotingVoter' }

/** Stores 1 and 4 are on node a. PD's own count finds nothing. Under load, each follower lacks the leader's latest entries. */
async function check(given: Case): Promise<{ readonly why: string; readonly compared: number }> {
  const { roles = 'vvv', behind = [], suspects = 1, problems = [], target = { node: 'a' } } = given
  const stores = ['a', 'b', 'c', 'a', 'e'].map((node, at) => ({
    storeId: at + 1,
    address: `h${at + 1}`,
    state: 'up',
    labels: { [nodeLabel]: node },
  }))
  const peers = roles
    .split('')
    .flatMap((letter, at) => (letter === '-' ? [] : { storeId: at + 1, peerId: at + 11, role: roleNames[letter] }))
  const region = { regionId: 7, peers, epoch: { version: 2, confVer: 2 } }
  const staleRegion = {
    regionId: given.stale === 'merged' ? 6 : 7,
    peers: [1, 3, 5].map(storeId => ({ storeId, peerId: storeId + 10, role: 'voter' })),
    epoch: { version: 1, confVer: 1 },
  }
  const members = [1, 2, 3].map(id => ({
    name: `pd-${id}`,
    clientUrls: [`http://m${id + 5}:1`],
    peerUrls: [],
    isLeader: id === 1,
    role: 'voter',
  }))
  const requests = new Map<number, number>()
  let compared = 0
  const list = (storeId: number, request: Requests['ListPeers']): object => {
    const count = (requests.get(storeId) ?? 0) + 1
    requests.set(storeId, count)
    const committed = 2_000 + 10 * count
    const isLeader = storeId === 2 && given.isLeaderless !== true
    const lastIndex = behind.includes(storeId) ? 1_000 + count : isLeader ? committed : committed - 5
    const role = isLeader ? 'leader' : 'follower'
    const replica = (regionId: number): object => ({
      region: { ...region, regionId },
      ...{ peerId: storeId === given.replaced ? 9 : storeId + 10, role, term: 1, committed, lastIndex },
    })
    if (storeId === 5 && given.stale !== undefined) return { peers: [{ ...replica(7), region: staleRegion }] }
    const all = (length: number): object[] => Array.from({ length }, (_, at) => replica(7 + at))
    const own = peers.some(peer => peer.storeId === storeId) ? all(Math.max(1, suspects)) : []
    if (request.suspectsMax === undefined) compared++
    const named = storeId === 2 ? all(suspects) : []
    return { peers: request.suspectsMax === undefined ? own : named }
  }
  const respond = (storeId: number, name: string, request: Requests['ListPeers']): object => {
    if (storeId === given.silent) return { answered: false, failure: { reason: 'refused' } }
    if (storeId === given.starting)
      return {
        answered: true,
        result: { ok: false, error: { kind: 'ServerIsBusy', reason: 'starting', backoffMs: 1 } },
      }
    return { answered: true, result: { ok: true, value: name === 'ListPeers' ? list(storeId, request) : { members } } }
  }
  const connection = {
    pd: {
      getStores: async () => stores,
      getMembers: async () => members,
      getRegionById: async (id: number) => (id === 7 ? { region } : undefined),
      getRegion: async () => ({ region }),
      getHealth: async () => ({ problems }),
      getScheduling: async () => ({
        schedulers: [],
        stores: stores.map(({ storeId }) => ({
          storeId,
          liveness: storeId === given.down ? 'disconnected' : 'up',
          regions: 1,
          leaders: storeId === 2 ? 1 : 0,
        })),
      }),
      explain: async (subject: string) => ({ obstacles: [], ...given.explained?.[subject] }),
    },
    channel: (address: string) => ({
      call: async (name: string, request: Requests['ListPeers']) => respond(Number(address[1]), name, request),
    }),
  } as unknown as Connection
  const decide = given.isMaintenance === true ? obstaclesToMaintenance : obstaclesToStop
  return { why: (await decide(connection, target)).map(({ text }) => text).join(), compared }
}

const lagsOn = (store: number): string =>
  `regions 7 would lose their quorum: their replicas on store ${store} have not caught up`

const problem = (kind: string, subject: number, storeId = subject): Case => ({
  problems: [{ kind, subject, storeIds: [storeId], text: kind }],
})

/** @param cases  each with its name, and the beginning of the reasons */
async function expectAll(t: Test, cases: readonly (readonly [string, Case, string])[]): Promise<void> {
  const results = await Promise.all(cases.map(([, one]) => check(one)))
  for (const [at, [name, , wanted]] of cases.entries())
    t.equal(results[at]!.why.substring(0, wanted.length || undefined), wanted, name)
}

t.test('what PD does not know yet', async t => {
  const leader = { behind: [3], target: { store: 2 } }
  const noQuorum = 'PD would lose its quorum'
  await expectAll(t, [
    ['a busy region', {}, ''],
    ['a voter is catching up', { behind: [3] }, lagsOn(3)],
    ['the one that is behind stops', { behind: [1] }, ''],
    ['five voters can spare two', { roles: 'vvvvv', behind: [3], target: { store: 1 } }, ''],
    ['but not a node with two of them as well', { roles: 'vvvvv', behind: [3] }, lagsOn(3)],
    ['a learner is no substitute', { roles: 'vvv-l', behind: [3] }, lagsOn(3)],
    ['a learner that is behind does not matter', { roles: 'vvv-l', behind: [5] }, ''],
    ['nor does one that stops', { roles: 'lvv-v', behind: [3, 5] }, ''],
    ['a joint configuration', { roles: 'vvd-i' }, ''],
    ['its old half', { roles: 'vvd-i', behind: [3] }, lagsOn(3)],
    ['its new half', { roles: 'vvd-i', behind: [5] }, lagsOn(5)],
    ['an election', { isLeaderless: true }, 'regions 7 have no leader at the moment'],
    ['a store has just stopped', { silent: 3 }, 'store 3 of another node does not respond at h3'],
    ['a store of the node itself', { silent: 4 }, ''],
    ['a store is starting', { starting: 3 }, 'store 3 did not list its replicas'],
    ['a list is cut', { suspects: suspectsMax }, `store 2 has ${suspectsMax} or more regions`],
    ['a full disk', { problems: [{ kind: 'store-disk-full', subject: 3, storeIds: [3], text: 'full' }] }, 'full'],
    [
      'paused scheduling',
      { explained: { 'node-stop': { obstacles: ['paused'], obstacleKinds: ['scheduling-paused'] } } },
      '',
    ],
    [
      'PD bars a store',
      { target: { store: 1 }, explained: { 'store-stop': { obstacles: ['no quorum'] } } },
      'no quorum',
    ],
    ['the stopping leader is silent', { ...leader, silent: 2 }, 'store 2 does not respond at h2'],
    ['or lists nothing', { ...leader, starting: 2 }, 'store 2 did not list its replicas'],
    ['PD has noticed that', { target: { store: 2 }, silent: 2, down: 2 }, ''],
    ['a stopping store without leaders lists nothing', { starting: 1 }, ''],
    ['an earlier peer is no substitute', { replaced: 3 }, lagsOn(3)],
    ['a removed replica', { stale: 'removed', suspects: 0 }, ''],
    ['it hides no lag', { stale: 'removed', behind: [3] }, lagsOn(3)],
    ['a replica of a merged region', { stale: 'merged', suspects: 0 }, ''],
    ['a member stops', { target: { member: 'pd-2' } }, ''],
    ['another one has just stopped', { target: { member: 'pd-2' }, silent: 8 }, noQuorum],
    ['a host without a member', { silent: 8 }, ''],
    ['a host with one', { silent: 8, explained: { 'node-stop': { stoppedMembers: ['pd-2'] } } }, noQuorum],
    ['PD bars a member', { target: { member: 'pd-2' }, explained: { 'member-stop': { obstacles: ['key'] } } }, 'key'],
  ])
})

t.test('maintenance minds a fault only where a quorum needs the store', async t => {
  const lost = (kind: string): string => `regions 7 would lose their quorum: ${kind}`
  const full = 'store-disk-full'
  const stalled = 'region-cannot-apply'
  const elsewhere: [string, Case][] = [
    [full, problem(full, 5)],
    [full, { ...problem(full, 5), roles: 'vvvvv', target: { store: 1 } }],
    [stalled, problem(stalled, 99, 3)],
    ['region-inconsistent', problem('region-inconsistent', 99, 5)],
    ['region-without-leader', problem('region-without-leader', 99, 5)],
  ]
  const idle = { isMaintenance: true, suspects: 0 }
  await expectAll(t, [
    ...elsewhere.map(([kind, one]) => [`${kind}: can-stop`, one, kind] as const),
    ...elsewhere.map(([kind, one]) => [`${kind}: maintenance`, { ...one, ...idle }, ''] as const),
    ['one of three voters', { ...problem(full, 3), ...idle }, lost(full)],
    ['its replica alone', { ...problem(stalled, 7, 3), ...idle }, lost(stalled)],
    ['one of five, with two that stop', { ...problem(full, 5), ...idle, roles: 'vvvvv' }, lost(full)],
    ['the faulty store itself', { ...problem(full, 1), ...idle }, ''],
  ])
})

t.test('a later PD decides what its new kinds of problem hold up', async t => {
  const explained = { 'node-stop': { obstacles: ['barred'], obstacleKinds: ['later'] } }
  await expectAll(t, [
    ['a warning', problem('later', 1), ''],
    ['an obstacle', { ...problem('later', 1), explained }, 'barred'],
  ])
  t.strictSame(
    problemKinds.filter(kind => !['lasting', 'repaired', 'absent', 'dead'].includes(problemRowOf(kind).impact)),
    [
      ...['pd-without-leader', 'master-key-lost', 'store-disk-hangs', 'store-disk-full', 'store-cannot-apply'],
      ...['certificate-unusable', 'hole', 'region-without-leader', 'region-inconsistent', 'region-cannot-apply'],
    ],
    'before you add a kind here, make it an obstacle of Explain, because older releases skip it',
  )
})

t.test('full lists are fetched once', async t => {
  t.match(await check({ suspects: regionsMax + 1, behind: [3] }), { why: /on store 3 have not caught up/, compared: 3 })
})

t.test('only the suspect regions of the stopping stores are compared', async t => {
  t.strictSame(await check({ suspects: 0 }), { why: '', compared: 0 })
  t.strictSame(await check({ roles: '-vv-v', behind: [3, 5] }), { why: '', compared: 0 })
})

t.test('no answer from PD is a no, and a wrong name is an error', async t => {
  const fail = (): Promise<never> => Promise.reject(new PdUnavailableError('timed out'))
  const connection = { pd: { getStores: fail, getScheduling: fail, getHealth: fail } } as unknown as Connection
  t.match(await obstaclesToStop(connection, { member: 'pd-1' }), [{ text: /^no PD leader responds.*timed out/ }])
  for (const target of [{ node: 'x' }, { store: 9 }, { member: 'x' }])
    await t.rejects(check({ target }), { code: 'NotFound' })
})

t.test('requests share a check, but never one that began before them, and a pause follows each', async t => {
  let nowMs = 0
  const starts: number[] = []
  const time = {
    nowMs: () => nowMs,
    sleep: async (ms: number) => {
      await new Promise(setImmediate)
      nowMs += ms
    },
  }
  const ask = paced(async () => {
    const run = starts.push(nowMs)
    await time.sleep(run === 1 ? 10 : 500)
    if (run === 1) throw new Error('failed')
    return run
  }, time)
  const first = ask().catch(String)
  await Promise.resolve()
  t.strictSame(await Promise.all([first, ask(), ask()]), ['Error: failed', 2, 2])
  const third = ask()
  await Promise.resolve()
  t.strictSame(await Promise.all([third, ask()]), [3, 3], 'also during the pause')
  t.strictSame(starts, [0, 1_010, 3_510])
})
