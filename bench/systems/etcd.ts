import type { ChildProcess } from 'node:child_process'
import { join } from 'node:path'
import { freePorts } from '../../src/verify/free-ports.js'
import type { Bench } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { pause, startProcess, stopProcess } from '../harness/processes.js'

export interface EtcdNode {
  readonly name: string
  readonly url: string
  readonly child: ChildProcess
}

interface EtcdStatus {
  readonly header: { readonly member_id: string }
  readonly leader?: string
}

const electionWaitMs = 15_000

/**
 * Three etcd on loopback with their defaults: fsync on a majority before a put is answered. Two limits are raised that no
 * default load meets: operations of a transaction, and the size of the database.
 */
export class EtcdCluster {
  private constructor(
    readonly folder: string,
    readonly nodes: readonly EtcdNode[],
  ) {}

  static async startIn(bench: Pick<Bench, 'teardown'>, folder: string): Promise<EtcdCluster> {
    const urls = (await freePorts(6)).map(port => `http://127.0.0.1:${port}`)
    const launch = (at: number): ChildProcess => {
      const flags = [
        `--name=n${at}`,
        `--data-dir=${join(folder, `n${at}`)}`,
        '--log-level=error',
        `--listen-client-urls=${urls[at]}`,
        `--advertise-client-urls=${urls[at]}`,
        `--listen-peer-urls=${urls[at + 3]}`,
        `--initial-advertise-peer-urls=${urls[at + 3]}`,
        `--initial-cluster=${[0, 1, 2].map(one => `n${one}=${urls[one + 3]}`).join()}`,
        '--initial-cluster-state=new',
        '--initial-cluster-token=karst-bench',
        '--max-txn-ops=10240',
        `--max-request-bytes=${64 << 20}`,
        `--quota-backend-bytes=${16 * 2 ** 30}`,
      ]
      return startProcess('etcd', flags, join(folder, `n${at}.log`))
    }
    const nodes = [0, 1, 2].map(at => ({ name: `n${at}`, url: urls[at]!, child: launch(at) }))
    bench.teardown(() => Promise.all(nodes.map(node => stopProcess(node.child, 'SIGKILL'))))
    const cluster = new EtcdCluster(folder, nodes)
    await cluster.leader()
    return cluster
  }

  pids(): number[] {
    return this.nodes.flatMap(node =>
      node.child.exitCode === null && node.child.signalCode === null ? (node.child.pid ?? []) : [],
    )
  }

  /** The load goes to the leader, which is etcd's best case. */
  async leader(): Promise<EtcdNode> {
    const until = performance.now() + electionWaitMs
    while (performance.now() < until) {
      for (const node of this.nodes) {
        const status = await statusOf(node).catch(() => undefined)
        if (status?.leader !== undefined && status.leader === status.header.member_id) return node
      }
      await pause(100)
    }
    throw new BenchError(`etcd elected no leader within ${electionWaitMs / 1_000} s; its logs are in ${this.folder}`)
  }
}

async function statusOf(node: EtcdNode): Promise<EtcdStatus> {
  const request = { method: 'POST', body: '{}', signal: AbortSignal.timeout(2_000) }
  return (await (await fetch(`${node.url}/v3/maintenance/status`, request)).json()) as EtcdStatus
}
