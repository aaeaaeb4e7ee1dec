/** `--profile`: the share of the transport in a CPU profile of the stores' event loops. */
import { existsSync, readFileSync, rmSync } from 'node:fs'
import type { Profiler } from 'node:inspector'
import { join } from 'node:path'
import { until } from '../harness/processes.js'

export interface LoopSamples {
  /** The samples in which an event loop was not waiting for input. */
  readonly busy: number
  readonly transport: number
}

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
): Promise<LoopSamples> {
  const paths = pids.map(pid => profilePathOf(folder, pid))
  const toggle = async (suffix: string): Promise<void> => {
    for (const pid of pids) process.kill(pid, 'SIGWINCH')
    await until("the stores' profilers", () => Promise.resolve(paths.every(path => existsSync(path + suffix))))
  }
  for (const path of paths) rmSync(path, { force: true })
  await toggle('.running')
  await load()
  await toggle('')
  return samplesOf(paths.map(path => JSON.parse(readFileSync(path, 'utf8')) as Profiler.Profile))
}

const transportCode = /\/src\/transport\/(?!memory\/)|\/node_modules\/ws\/|^node:(net$|internal\/stream)/
const otherCode = /\/src\/(?!transport\/|wire\/|common\/)[a-z]+\//

/** Shared code, such as codecs and built-ins, belongs to its caller. */
function isTransport(url: string, isCallerTransport: boolean): boolean {
  if (transportCode.test(url)) return true
  const own = url.slice(Math.max(0, url.lastIndexOf('/src/')))
  return isCallerTransport && !otherCode.test(own)
}

export function samplesOf(profiles: readonly Profiler.Profile[]): LoopSamples {
  const total = { busy: 0, transport: 0 }
  for (const { nodes } of profiles) {
    const byId = new Map(nodes.map(node => [node.id, node]))
    const visit = (
      { callFrame, hitCount = 0, children = [] }: Profiler.ProfileNode,
      isCallerTransport: boolean,
    ): void => {
      const isCounted = isTransport(callFrame.url, isCallerTransport)
      if (callFrame.functionName !== '(idle)') total.busy += hitCount
      // Only sockets use `process.nextTick` much, so its queue counts too. What a tick calls is judged by itself.
      if (isCounted || callFrame.functionName === 'processTicksAndRejections') total.transport += hitCount
      for (const id of children) visit(byId.get(id)!, isCounted)
    }
    visit(nodes[0]!, false)
  }
  return total
}
