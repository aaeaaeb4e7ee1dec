/** `--profile`: V8's CPU profiles of the stores' event loops. */
import { existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { until } from '../harness/processes.js'

/** The environment of a server that can be profiled. */
export const profilingEnvironment = (folder: string): Record<string, string> => ({
  NODE_OPTIONS: `${process.env['NODE_OPTIONS'] ?? ''} --import ${new URL('profile-hook.js', import.meta.url).href}`,
  KARST_BENCH_PROFILES: folder,
})

export const profilePathOf = (folder: string, pid: number): string => join(folder, `${pid}.cpuprofile`)

/** Profiles servers that have `profilingEnvironment(folder)`, while `load` runs. */
export async function profileDuring(
  pids: readonly number[],
  folder: string,
  load: () => Promise<unknown>,
): Promise<void> {
  const paths = pids.map(pid => profilePathOf(folder, pid))
  const toggle = async (suffix: string): Promise<void> => {
    for (const pid of pids) process.kill(pid, 'SIGWINCH')
    await until("the stores' profilers", () => Promise.resolve(paths.every(path => existsSync(path + suffix))))
  }
  for (const path of paths) rmSync(path, { force: true })
  await toggle('.running')
  await load()
  await toggle('')
}
