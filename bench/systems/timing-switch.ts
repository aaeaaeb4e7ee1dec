import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { BenchError } from '../harness/figures.js'
import { KarstSystem, type SystemOptions } from './karst-system.js'
import { scratchFolder } from './native-load.js'
import { pause } from '../harness/processes.js'
import type { System } from '../harness/subject.js'

const reloadMsMax = 30_000

/** One cluster as two systems, whose stores time their requests and do not. Two clusters would differ by more than that costs. */
export async function startTimedAndUntimed(options: SystemOptions): Promise<readonly System[]> {
  if (options.pd.length > 0) throw new BenchError('--vs untimed starts its own cluster; remove --pd')
  const scratch = scratchFolder()
  const file = join(scratch.path, 'store.toml')
  writeFileSync(file, '')
  const karst = await KarstSystem.start({ ...options, flags: [...(options.flags ?? []), '--config', file] })
  const side = (name: string, isTimed: boolean): System => ({
    name,
    drivers: karst.drivers,
    serverPids: () => karst.serverPids(),
    audit: (...run) => karst.audit(...run),
    preload: async (...records) => {
      if (isTimed) await karst.preload(...records)
    },
    prepare: async (...cell) => {
      await karst.prepare(...cell)
      await reload(karst, file, isTimed)
    },
    stop: async () => {
      if (isTimed)
        await karst.stop().finally(() => {
          scratch.remove()
        })
    },
  })
  return [side('karst', true), side('untimed', false)]
}

async function reload({ cluster }: KarstSystem, file: string, isTimed: boolean): Promise<void> {
  writeFileSync(file, `server.time-requests = ${isTimed}\n`)
  await Promise.all(
    cluster.processes!.stores.map(async ({ child, statusAddress }) => {
      child?.kill('SIGHUP')
      for (const untilMs = performance.now() + reloadMsMax; performance.now() < untilMs; ) {
        await pause(10)
        const config = (await (await fetch(`http://${statusAddress}/config`)).json()) as Record<string, unknown>
        if (config['server.time-requests'] === isTimed) return
      }
      throw new BenchError(`the store at ${statusAddress} rejected server.time-requests = ${isTimed}`)
    }),
  )
}
