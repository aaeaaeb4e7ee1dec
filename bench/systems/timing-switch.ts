import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { newFolder, type Bench } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { pause } from '../harness/processes.js'
import type { System } from '../harness/subject.js'
import { KarstSystem, type SystemPlan } from './karst-system.js'

const reloadMsMax = 30_000

/** One cluster as two systems, whose stores time their requests and do not. Two clusters would differ by more than that costs. */
export async function startTimedAndUntimed(bench: Bench, plan: SystemPlan): Promise<System[]> {
  const file = join(newFolder(bench, 'config'), 'store.toml')
  writeFileSync(file, '')
  const karst = await KarstSystem.start(bench, { ...plan, flags: ['--config', file] })
  const side = (name: string, isTimed: boolean): System => ({
    name,
    drivers: karst.drivers,
    serverPids: () => karst.serverPids(),
    audit: (...run) => karst.audit(...run),
    prepare: async (...cell) => {
      await karst.prepare(...cell)
      await reload(karst, file, isTimed)
    },
  })
  return [{ ...side('karst', true), preload: (...records) => karst.preload(...records) }, side('untimed', false)]
}

async function reload({ cluster }: KarstSystem, file: string, isTimed: boolean): Promise<void> {
  writeFileSync(file, `server.time-requests = ${isTimed}\n`)
  await Promise.all(
    cluster.processes.stores.map(async ({ child, statusAddress }) => {
      child?.kill('SIGHUP')
      for (const untilMs = performance.now() + reloadMsMax; performance.now() < untilMs;) {
        await pause(10)
        const config = (await (await fetch(`http://${statusAddress}/config`)).json()) as Record<string, unknown>
        if (config['server.time-requests'] === isTimed) return
      }
      throw new BenchError(`the store at ${statusAddress} rejected server.time-requests = ${isTimed}`)
    }),
  )
}
