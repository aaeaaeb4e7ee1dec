import { readdirSync } from 'node:fs'
import { ignore } from '../../src/common/assert.js'
import { isAlive, type NodeProcess, type ProcessCluster } from '../../src/verify/process-cluster.js'
import { pause } from '../harness/processes.js'
import { metricsOf } from './karst-cluster.js'

const sampleMs = 500

export interface Usage {
  /** Share of the samples in which RocksDB stalled a store's writes. */
  stalledShare: number
  /** Requests that a store refused with ServerIsBusy. */
  refused: number
  /** Peaks of a single process. */
  storeBytes: number
  pdBytes: number
  openFiles: number
  diskBytes: number
  compactionBytes: number
}

/** Samples the nodes' metrics while `work` runs. Nodes may start and stop meanwhile. */
export async function watchUsage(processes: ProcessCluster, work: () => Promise<unknown>): Promise<Usage> {
  const usage: Usage = {
    stalledShare: 0,
    refused: 0,
    storeBytes: 0,
    pdBytes: 0,
    openFiles: 0,
    diskBytes: 0,
    compactionBytes: 0,
  }
  const refusedByPid = new Map<number, number>()
  let samples = 0
  let stalled = 0
  let isOver = false
  const sample = async (node: NodeProcess): Promise<void> => {
    const pid = node.child!.pid!
    const page = await metricsOf(node)
    const figure = (name: string, label = ''): number => page(name, label) || 0
    const peak = (field: keyof Usage, value: number): void => {
      usage[field] = Math.max(usage[field], value)
    }
    peak(node.kind === 'pd' ? 'pdBytes' : 'storeBytes', figure('process_resident_memory_bytes'))
    if (node.kind === 'pd') return
    peak('openFiles', readdirSync(`/proc/${pid}/fd`).length)
    peak('diskBytes', figure('engine_disk_bytes') + figure('raft_log_disk_bytes'))
    peak('compactionBytes', figure('engine_pending_compaction_bytes'))
    samples++
    stalled += figure('engine_stalled')
    const refused = figure('request_errors_total', 'ServerIsBusy')
    usage.refused += refused - (refusedByPid.get(pid) ?? refused)
    refusedByPid.set(pid, refused)
  }
  const sampleAll = (): Promise<unknown> =>
    Promise.all(
      processes.nodes.filter(isAlive).map(node =>
        sample(node).catch((error: unknown) => {
          ignore(error, 'the node is starting or stopping')
        }),
      ),
    )
  const keepSampling = async (): Promise<void> => {
    for (await pause(sampleMs); !isOver; await pause(sampleMs)) await sampleAll()
  }
  await sampleAll()
  await Promise.all([
    work().finally(() => {
      isOver = true
    }),
    keepSampling(),
  ])
  await sampleAll()
  return { ...usage, stalledShare: stalled / Math.max(1, samples) }
}
