import type { ChildProcess } from 'node:child_process'
import { join } from 'node:path'
import { freePorts } from '../../src/verify/free-ports.js'
import { newFolder, type Bench } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { pause, startProcess, stopProcess } from '../harness/processes.js'

export interface EtcdNode {
  readonly name: string
  readonly url: string
  child: ChildProcess
}

interface EtcdStatus {
  readonly header: { readonly member_id: string; readonly revision: string }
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
    readonly launch: (at: number) => ChildProcess,
  ) {}

  static start(bench: Bench): Promise<EtcdCluster> {
    return EtcdCluster.startIn(bench, newFolder(bench, 'etcd'))
  }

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
    const cluster = new EtcdCluster(folder, nodes, launch)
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

  /** Grows by one a put or transaction that writes: it proves that a load really wrote. */
  async revision(): Promise<number> {
    return Number((await statusOf(await this.leader())).header.revision)
  }

  async kill(node: EtcdNode): Promise<void> {
    await stopProcess(node.child, 'SIGKILL')
  }

  relaunch(node: EtcdNode): void {
    node.child = this.launch(this.nodes.indexOf(node))
  }
}

export async function putInEtcd({ url }: EtcdNode, key: string, timeoutMs: number): Promise<void> {
  await gateway(url, 'kv/put', { key: btoa(key), value: btoa('value') }, timeoutMs)
}

/** etcd's JSON gateway; bytes are base64. */
export async function gateway(url: string, path: string, body: unknown, timeoutMs: number): Promise<unknown> {
  const answer = await fetch(`${url}/v3/${path}`, {
    method: 'POST',
    body: JSON.stringify(body),
    signal: AbortSignal.timeout(timeoutMs),
  })
  if (!answer.ok) throw new BenchError(`etcd ${path}: ${answer.status} ${await answer.text()}`)
  return await answer.json()
}

async function statusOf(node: EtcdNode): Promise<EtcdStatus> {
  return (await gateway(node.url, 'maintenance/status', {}, 2_000)) as EtcdStatus
}
