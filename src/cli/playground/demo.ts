/** `karst playground --demo`: a three-minute loop of load and faults to watch on the dashboard. */
import { setTimeout as sleep } from 'node:timers/promises'
import { ignore } from '../../common/assert.js'
import type { Fault, Playground } from '../../dashboard/api.js'
import type { Connection } from '../../client/connect/connection.js'
import { DemoLoad, hotItem, prepareDemo, type Stress } from './demo-load.js'

export interface Scene {
  readonly seconds: number
  /** "STORE" is replaced by the store that gets the fault. */
  readonly text: string
  readonly stress?: Stress
  readonly fault?: Fault
}

const scenes: readonly Scene[] = [
  {
    seconds: 20,
    text: 'Normal load: clients read items and users, and write orders in key order. PD balances the leaders.',
  },
  {
    seconds: 40,
    stress: 'hot reads',
    text: `A hot spot: many clients read the items near ${hotItem}. A band appears in the heat map.`,
  },
  {
    seconds: 25,
    fault: 'kill',
    text: 'A crash: STORE is killed. The other stores elect new leaders, and requests continue.',
  },
  {
    seconds: 30,
    stress: 'hot lock',
    text: 'Lock contention: slow payments wait for the lock on one account. See the lock waits below.',
  },
  {
    seconds: 30,
    fault: 'slow',
    text: 'A slow disk: STORE syncs slowly. Writes are slow until PD has moved its leaders away.',
  },
  { seconds: 35, text: "Your turn: inject a fault with a store's buttons, or click the heat map and split a region." },
]

const tickMs = 100
const againMs = 1_000
/** The demo injects store faults only with at least this many stores. With fewer, losing one loses the quorum. */
const storesMin = 3

/**
 * Plays each scene once. Skips a fault while the user has injected another, because two faults would stop the cluster.
 * @param show  resolves when the scene is over
 */
export async function playScenes(playground: Playground, show: (scene: Scene) => Promise<void>): Promise<void> {
  for (const [at, scene] of scenes.entries()) {
    const { stores, zones = [] } = await playground.state()
    if (scene.fault === undefined) await show(scene)
    else if (
      stores.length >= storesMin &&
      stores.every(({ fault }) => fault === null) &&
      !zones.some(zone => zone.isCutOff)
    ) {
      const id = stores[at % stores.length]!.storeId
      await playground.act({ action: scene.fault, id })
      await show({ ...scene, text: scene.text.replace('STORE', `store ${id}`) })
      const { fault } = (await playground.state()).stores.find(one => one.storeId === id) ?? {}
      if (fault === scene.fault) await playground.act({ action: 'heal', id })
    }
  }
}

/** Runs the demo until `signal` aborts, which closes the connection. Never rejects: it reports a failure and starts again. */
export async function runDemo(
  playground: Playground & { scene: string },
  connection: Connection,
  signal: AbortSignal,
): Promise<void> {
  const load = new DemoLoad(connection.client)
  const announce = (text: string): void => {
    process.stderr.write(`demo: ${(playground.scene = text)}\n`)
  }
  let stress: Stress = 'none'
  let ticker: NodeJS.Timeout | undefined
  signal.addEventListener('abort', () => {
    connection.close()
  })
  playground.scene = 'Loading the demo data.'
  while (!signal.aborted) {
    try {
      if (ticker === undefined) await prepareDemo(connection)
      ticker ??= setInterval(() => {
        load.tick(performance.now() / 1_000, stress)
      }, tickMs)
      await playScenes(playground, async scene => {
        stress = scene.stress ?? 'none'
        announce(scene.text)
        await sleep(1_000 * scene.seconds, undefined, { signal })
      })
    } catch (error) {
      if (!signal.aborted) announce(`Restarting the demo after an error: ${(error as Error).message}`)
      await sleep(againMs, undefined, { signal }).catch((end: unknown) => {
        ignore(end, 'the loop ends')
      })
    }
  }
  clearInterval(ticker)
}
