/** The faults and region changes beneath a changefeed. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { packageRoot } from '#package'
import { untilReady } from '../../../../bench/systems/karst-cluster.js'
import { spreadLeaders } from '../../../../bench/tikv/leaders.js'
import { connectTo } from '../../../../src/verify/cluster-access.js'
import { ProcessCluster, type NodeProcess } from '../../../../src/verify/process-cluster.js'
import { patienceMs, waitFor } from '../../../../src/verify/waiting.js'
import { killAndRestart, pdLeader } from '../faults.js'
import type { Testbed } from '../kit.js'
import type { TicdcServer } from './server.js'

interface Moves {
  /** @returns a function that stops counting, and resolves with true if regions have split, merged, moved and changed leaders */
  keepMoving(cluster: { pd: readonly NodeProcess[] }): Promise<() => Promise<boolean>>
}

const settings = (...all: string[]): string[] => all.flatMap(one => ['--set', one])

/** A fourth store lets replicas move. Regions are small, and PD does not wait between the changes of one region. */
const movingCluster = {
  members: 3,
  stores: 4,
  flags: settings(
    'coprocessor.region-split-size=4MiB',
    'coprocessor.region-split-keys=4000',
    'raftstore.split-region-check-tick-interval=1s',
    'raftstore.pd-store-heartbeat-tick-interval=1s',
  ),
  pdFlags: settings('schedule.split-merge-interval=2s', 'schedule.move-cooldown=1s', 'schedule.store-limit=600'),
}

/** `Testbed.startCluster` would wait for a replica on every store. */
export async function startMovingCluster(testbed: Testbed): Promise<ProcessCluster> {
  const cluster = (testbed.cluster = await ProcessCluster.start({ folder: testbed.folder, ...movingCluster }))
  testbed.connection = connectTo(cluster.pdAddresses, 30_000)
  await Promise.all(cluster.nodes.map(untilReady))
  await spreadLeaders(cluster.pd.address, AbortSignal.timeout(patienceMs))
  return cluster
}

const calmMs = 7_000
const pausedMs = 8_000

/** Runs `work` while regions change and faults follow each other. It fails unless every kind of both has happened. */
export async function withDisruption(
  testbed: Testbed,
  ticdc: TicdcServer,
  changefeed: string,
  work: () => Promise<void>,
): Promise<void> {
  const cluster = testbed.cluster!
  const restart = async (node: NodeProcess): Promise<void> => {
    await killAndRestart(cluster, node)
    await untilReady(node)
  }
  const counts = { 'store kills': 0, "kills of PD's leader": 0, pauses: 0 }
  const faults: Record<keyof typeof counts, () => Promise<void>> = {
    'store kills': () => restart(cluster.stores[counts['store kills'] % cluster.stores.length]!),
    "kills of PD's leader": async () => {
      await restart(await waitFor("PD's leader", patienceMs, () => pdLeader(cluster)))
    },
    pauses: async () => {
      await ticdc.changefeed('pause', changefeed)
      await ticdc.until(changefeed, 'the pause', ({ state }) => state === 'stopped')
      await sleep(pausedMs)
      await ticdc.changefeed('resume', changefeed)
    },
  }
  const order = ['store kills', "kills of PD's leader", 'store kills', 'pauses'] as const
  const moves = (await import(join(packageRoot, 'scripts/compat-moves.mjs'))) as Moves
  const stopCounting = await moves.keepMoving({ pd: cluster.members })
  const over = new AbortController()
  const injecting = async (): Promise<void> => {
    for (let step = 0; await sleep(calmMs, true, { signal: over.signal }).catch(() => false); step++) {
      const kind = order[step % order.length]!
      ticdc.assertRunning()
      await faults[kind]()
      counts[kind]++
    }
  }
  let hasSeenAllMoves: boolean
  try {
    await Promise.all([
      injecting(),
      work().finally(() => {
        over.abort()
      }),
    ])
  } finally {
    hasSeenAllMoves = await stopCounting()
  }
  console.log(
    `# ${Object.entries(counts)
      .map(([kind, count]) => `${count} ${kind}`)
      .join(', ')}`,
  )
  assert.ok(hasSeenAllMoves && !Object.values(counts).includes(0), 'a kind of fault is missing; raise --seconds')
  for (const scheduler of ['shuffle-leader', 'shuffle-region', 'random-merge'])
    await testbed.connection!.pd.changeScheduling({ action: 'remove', scheduler })
}
