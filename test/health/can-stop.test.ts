/** The decision whether a process can stop, against modelled responses. cli/ctl/can-stop.test.ts has a running cluster. */
import t from 'tap'
import type { Connection } from '../../src/client/connect/connection.js'
import { oneAtATime } from '../../src/health/can-stop-page.js'
import { obstaclesToStop } from '../../src/health/can-stop.js'
import type { StopTarget } from '../../src/health/can-stop.js'
import { suspectsMax } from '../../src/health/catch-up.js'
import { nodeLabel } from '../../src/meta/nodes.js'
import { PdRefusedError, PdUnavailableError } from '../../src/pd/api.js'
import type { Requests } from '../../src/wire/messages.js'

interface Case {
  /** The role of region 7's replica on each store from 1 on: voter, learner, incoming, demoting or none. Store 2 leads. */
  readonly roles?: string
  /** The stores whose replica gains one entry for each request, while 1,000 are missing. */
  readonly behind?: readonly number[]
  readonly isLeaderless?: boolean
  readonly silent?: number
  /** It responds to pings only. */
  readonly starting?: number
  /** Stores ignore filters, and PD knows only `node-stop`, which it answers with this. */
  readonly old?: readonly string[]
  readonly suspects?: number
  readonly problems?: readonly object[]
  readonly target?: StopTarget
}

const roleNames: Readonly<Record<string, string>> = { v: 'voter', l: 'learner', i: 'incomingVoter', d: 'demotingVoter' }

/** Stores 1 and 4 are on node a. PD's own count finds nothing. Under load, each follower lacks the leader's latest entries. */
async function check(given: Case): Promise<{ readonly why: string; readonly compared: number }> {
  const { roles = 'vvv', behind = [], old, suspects = 1, problems = [], target = { node: 'a' } } = given
  const stores = ['a', 'b', 'c', 'a', 'e'].map((node, at) => ({
    storeId: at + 1,
    address: `h${at + 1}`,
    state: 'up',
    labels: { [nodeLabel]: node },
  }))
  const peers = roles
    .split('')
    .flatMap((letter, at) => (letter === '-' ? [] : { storeId: at + 1, peerId: at + 11, role: roleNames[letter] }))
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
      region: { regionId, peers },
      ...{ peerId: storeId + 10, role, term: 1, committed, lastIndex },
    })
    const own = peers.some(peer => peer.storeId === storeId) ? [replica(7)] : []
    if (old !== undefined) return { peers: own }
    if (request.suspectsMax === undefined) compared++
    const named = storeId === 2 ? Array.from({ length: suspects }, (_, at) => replica(7 + at)) : []
    return { peers: request.suspectsMax === undefined ? own : named, isFiltered: true }
  }
  const respond = (storeId: number, name: string, request: Requests['ListPeers']): object => {
    if (storeId === given.silent) return { answered: false, failure: { reason: 'refused' } }
    if (storeId === given.starting)
      return {
        answered: true,
        result: { ok: false, error: { kind: 'ServerIsBusy', reason: 'starting', backoffMs: 1 } },
      }
    return { answered: true, result: { ok: true, value: name === 'Ping' ? {} : list(storeId, request) } }
  }
  const connection = {
    pd: {
      getStores: async () => stores,
      getMembers: async () => [],
      getHealth: async () => ({ problems }),
      getScheduling: async () => ({
        schedulers: [],
        stores: stores.map(({ storeId }) => ({ storeId, liveness: 'up', regions: 1 })),
      }),
      explain: async (subject: string) => {
        if (old === undefined || subject === 'node-stop') return { obstacles: old ?? [] }
        throw new PdRefusedError('Explain', { kind: 'InvalidArgument', reason: 'cannot explain' })
      },
    },
    channel: (address: string) => ({
      call: async (name: string, request: Requests['ListPeers']) => respond(Number(address[1]), name, request),
    }),
  } as unknown as Connection
  return { why: (await obstaclesToStop(connection, target)).map(({ text }) => text).join(), compared }
}

const lagsOn = (store: number): string =>
  `regions 7 would lose their quorum: their replicas on store ${store} have not caught up`

t.test('what PD does not know yet', async t => {
  const cases: [string, Case, string][] = [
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
    ['older releases', { old: ['all scheduling is paused: resume it'] }, ''],
    ['older stores', { old: [], behind: [3] }, lagsOn(3)],
    ['an older PD counts the whole node of a store', { old: ['no quorum'], target: { store: 1 } }, 'no quorum'],
  ]
  const results = await Promise.all(cases.map(([, one]) => check(one)))
  for (const [at, [name, , wanted]] of cases.entries())
    t.equal(results[at]!.why.substring(0, wanted.length || undefined), wanted, name)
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

t.test('requests share a check, but never one that began before them', async t => {
  let runs = 0
  const ask = oneAtATime(async () => {
    const run = ++runs
    await new Promise(setImmediate)
    if (run === 1) throw new Error('failed')
    return run
  })
  const first = ask().catch(String)
  await Promise.resolve()
  t.strictSame(await Promise.all([first, ask(), ask()]), ['Error: failed', 2, 2])
})
