/**
 * Lists the public surface of a release as lines of text, by running it: commands and flags, configuration keys, the fields of JSON
 * output, HTTP routes, gRPC methods and metrics. A request that fails yields no lines.
 */
import { once } from 'node:events'
import { mkdirSync } from 'node:fs'
import { request as httpRequest, type IncomingMessage } from 'node:http'
import { join } from 'node:path'
import { text as textOf } from 'node:stream/consumers'
import { patienceMs } from '../../src/verify/waiting.js'
import { CliSession } from '../cli/cli-session.js'
import { encryptionSettings, Nodes, setFlags, startService, writeMasterKey } from './nodes.js'
import { libraryOf } from './releases.js'
import {
  backupCommands,
  clientPortPaths,
  clusterCommands,
  continuousRequests,
  ctlCommands,
  keyspaceRequests,
  kvCommands,
  nodeRequests,
  pdPaths,
  regionLabelRule,
  splitCommand,
  storePaths,
} from './surface-requests.js'
import { librarySurface } from './surface-types.js'
import { grpcMethodsAt, schemaLines } from './surface-wire.js'
import type { UserDocs } from './user-docs.js'

/** One line per field, with its type. Keys that are ids or names of stores become `*`. */
export function shapeOf(path: string, value: unknown): string[] {
  if (value === null) return [path]
  if (Array.isArray(value)) return [`${path}: array`, ...value.flatMap(one => shapeOf(`${path}[]`, one))]
  if (typeof value !== 'object') return [`${path}: ${typeof value}`]
  return [
    `${path}: object`,
    ...Object.entries(value).flatMap(([key, one]) => shapeOf(`${path}.${/^\d+$/.test(key) ? '*' : key}`, one)),
  ]
}

const shapeOfLines = (path: string, text: string): string[] =>
  text
    .split('\n')
    .filter(line => /^[[{]/.test(line))
    .flatMap(line => shapeOf(path, JSON.parse(line)))

/** A recorded line without a type stands for a field that was null, and is satisfied by any type. */
export function missingFrom(found: ReadonlySet<string>, recorded: readonly string[]): string[] {
  const untyped = new Set([...found].map(line => line.replace(/: \w+$/, '')))
  return recorded.filter(line => !found.has(line) && !untyped.has(line))
}

function metricLines(role: string, text: string): string[] {
  return text.split('\n').flatMap(line => {
    const [, family, type] = /^# TYPE (\S+) (\w+)/.exec(line) ?? []
    if (family !== undefined) return [`metric ${role} ${family}: ${type}`]
    const [, name, labels = ''] = /^(\w+)(?:\{(.*)\})? /.exec(line) ?? []
    return name === undefined
      ? []
      : [...labels.matchAll(/(\w+)="/g)].map(([, label]) => `metric ${role} ${name}{${label}}`)
  })
}

const topCommands = [
  'playground',
  'cluster',
  'kv',
  'ctl',
  'top',
  'backup',
  'pd',
  'node',
  'store',
  'setup',
  'bench',
  'verify',
  'sim',
]

/** Runs a release, with a small cluster of its own. */
export class SurfaceProbe {
  readonly found = new Set<string>()
  readonly #root: string
  readonly #home: string
  readonly #cli: CliSession
  #nodes: Nodes | undefined
  readonly #ids = new Map<string, string>()

  constructor(root: string, home: string) {
    this.#root = root
    this.#home = home
    this.#cli = new CliSession(root, home)
  }

  async close(): Promise<void> {
    await Promise.all([this.#nodes?.kill(), this.#cli.close()])
  }

  #add(lines: readonly string[]): void {
    for (const line of lines) this.found.add(line)
  }
  #fill(text: string): string {
    return text.replace(/[A-Z]{5,}/g, name => this.#ids.get(name) ?? name)
  }

  /**
   * Everything that does not depend on timing. Starts the cluster.
   * @param wanted  the lines to look for, or for a new recording the docs whose names are wanted
   */
  async probeOnce(wanted: readonly string[] | UserDocs): Promise<void> {
    const root = this.#root
    const home = this.#home
    this.#add([...schemaLines(root), ...(await librarySurface(root, wanted))])
    for (const command of topCommands) this.#add((await this.#cli.tree(command)).map(line => `cli ${line}`))
    await this.#commands('sim', ['--seed 1 --level raft --until 1s', '--seed 1 --level cluster --until 1s'], [])
    this.#add(shapeOfLines('json setup $', await this.#output(['setup', '--json'])))
    for (const role of ['pd', 'store']) await this.#configKeys(role)
    this.#add(shapeOfLines('json usage error $', (await this.#cli.run(['--no-such-flag', '--json'])).out))
    await this.#commands('cluster', clusterCommands, [])

    const encryptionArgs = setFlags(encryptionSettings(writeMasterKey(home)))
    const grpcArgs = ['--grpc-addr', '127.0.0.1:0']
    const nodes = (this.#nodes = await Nodes.plan(home, {
      pd: 1,
      stores: 2,
      pdArgs: [...grpcArgs, '--set', 'replication.max-replicas=2'],
      storeArgs: [
        ...grpcArgs,
        ...encryptionArgs,
        '--labels',
        'zone=a',
        '--set',
        'raftstore.raft-election-timeout-ticks=50',
        '--set',
        'raftstore.pd-store-heartbeat-tick-interval=500ms',
      ],
    }))
    const pd = await nodes.pd[0]!.start(root)
    // Its field `unknown` is a string only until the stores have reported, so it is probed before they start.
    await this.#commands('ctl', ['store progress'])
    const [store] = await Promise.all(nodes.stores.map(node => node.start(root)))
    this.#add([...shapeOf('json pd $', pd), ...shapeOf('json store $', store)])
    await nodes.untilReplicated()
    const { regions } = (await (await nodes.pd[0]!.fetch('/pd/api/v1/regions')).json()) as { regions: { id: number }[] }
    this.#ids.set('REGION', String(regions[0]!.id)).set('STORE', String(store!.storeId))
    await this.#commands('kv', kvCommands)
    await this.#commands('ctl', [splitCommand])
    await nodes.untilReplicated(2)
    await this.#grpc(pd, store!)
    await this.#backupAndPlayground()
    await this.#continuousBackup()
    await this.#node()
  }

  /**
   * What a cluster reports only after a heartbeat or a scheduling round. May be repeated; `found` only grows.
   * @param missing  if given, only the requests that can yield these lines are sent
   */
  async probeCluster(missing?: readonly string[]): Promise<void> {
    const nodes = this.#nodes!
    const wanted = (requests: readonly string[]): readonly string[] =>
      requests.filter(
        one =>
          missing?.some(
            line => `${line} `.includes(` ${one} `) || (one === '/metrics' && line.startsWith('metric ')),
          ) ?? true,
      )
    const client = await (await libraryOf(this.#root)).connect({ pd: [...nodes.pdAddresses], timeoutMs: patienceMs })
    try {
      await client.raw.put('library', 'value')
      await client.raw.get('library')
      // An open watch holds a GC barrier, so that there is one to report.
      await client
        .watch({ key: 't', withState: true, signal: AbortSignal.timeout(patienceMs) })
        [Symbol.asyncIterator]()
        .next()
      await (
        await nodes.pd[0]!.fetch('/pd/api/v1/config/region-label/rule', {
          method: 'POST',
          body: JSON.stringify(regionLabelRule),
        })
      ).text()
      await this.#commands('ctl', wanted(ctlCommands))
      for (const path of wanted(pdPaths)) await this.#http('pd', nodes.pd[0]!.statusAddress, path)
      for (const path of wanted(clientPortPaths)) await this.#http('pd-client', nodes.pdAddresses[0]!, path)
      for (const store of nodes.stores)
        for (const path of wanted(storePaths)) await this.#http('store', store.statusAddress, path)
    } finally {
      await client.close()
    }
  }

  /** Empty if the command printed an error. */
  async #output(args: readonly string[]): Promise<string> {
    const { out } = await this.#cli.run(args)
    return out.startsWith('{"error"') ? '' : out
  }

  async #commands(
    command: string,
    lines: readonly string[],
    pd: readonly string[] = this.#nodes!.pdAddresses,
  ): Promise<void> {
    const common = pd.length === 0 ? [] : ['--pd', pd.join(), '--timeout', `${5 * patienceMs}ms`]
    // The cluster is encrypted, so a release that has this flag needs it.
    const consent = this.found.has('cli karst backup create --plaintext') ? ['--plaintext'] : []
    for (const line of lines) {
      const flags = command === 'backup' && line.startsWith('create ') ? [...common, ...consent] : common
      this.#add(
        shapeOfLines(
          `json ${command} ${line} $`,
          await this.#output([command, ...this.#fill(line).split(' '), ...flags, '--json']),
        ),
      )
    }
  }

  /** The playground is the empty cluster for the restore. */
  async #backupAndPlayground(): Promise<void> {
    await this.#commands('backup', backupCommands.create)
    await this.#commands('backup', backupCommands.read, [])
    const playground = startService(this.#root, this.#home, [
      'playground',
      '--in-memory',
      '--stores',
      '1',
      '--pd-port',
      '0',
    ])
    try {
      const ready = await playground.ready
      this.#add(shapeOf('json playground $', ready))
      await this.#commands('backup', backupCommands.restore, ready.endpoints as string[])
    } finally {
      await playground.stop('SIGKILL')
    }
  }

  async #continuousBackup(): Promise<void> {
    await this.#commands('backup', continuousRequests.start)
    await this.#commands('ctl', continuousRequests.ctl)
    await this.#commands('backup', continuousRequests.stop)
    await this.#commands('backup', continuousRequests.read, [])
  }

  /** `karst node`, in a cluster of its own, which is also the empty cluster for the restore to a point. */
  async #node(): Promise<void> {
    await this.#configKeys('node')
    const home = join(this.#home, 'with-node')
    mkdirSync(home)
    const nodes = await Nodes.plan(home, {
      pd: 1,
      stores: 1,
      hasNodes: true,
      pdArgs: ['--set', 'replication.max-replicas=1'],
    })
    try {
      const [, ready] = await nodes.start(this.#root)
      this.#add(shapeOf('json node $', ready))
      this.#ids.set('NODENAME', String(ready!.host))
      await nodes.stores[0]!.untilReady()
      await nodes.untilReplicated()
      await this.#commands('ctl', nodeRequests.ctl, nodes.pdAddresses)
      for (const path of nodeRequests.pd) await this.#http('pd', nodes.pd[0]!.statusAddress, path)
      for (const path of nodeRequests.node) await this.#http('node', nodes.stores[0]!.statusAddress, path)
      await this.#commands('backup', continuousRequests.restore, nodes.pdAddresses)
      await this.#keyspaces(nodes)
    } finally {
      await nodes.kill()
    }
  }

  async #keyspaces({ pd, pdAddresses }: Nodes): Promise<void> {
    await this.#commands('ctl', keyspaceRequests.create, pdAddresses)
    for (const path of keyspaceRequests.pd) await this.#http('pd', pd[0]!.statusAddress, path)
    await this.#commands('ctl', keyspaceRequests.remove, pdAddresses)
  }

  async #grpc(pd: Record<string, unknown>, store: Record<string, unknown>): Promise<void> {
    const ports = {
      'pd-client': this.#nodes!.pdAddresses[0],
      'store-standard': store.standardGrpcAddress,
      'pd-extra': pd.grpcAddress,
      'store-extra': store.grpcAddress,
    }
    for (const [port, address] of Object.entries(ports)) {
      if (typeof address === 'string') this.#add((await grpcMethodsAt(address)).map(path => `grpc ${port} ${path}`))
    }
  }

  async #configKeys(role: string): Promise<void> {
    const info = await this.#output([role, '--config-info', 'json'])
    const checked = await this.#output([role, '--config-check', '--data-dir', join(this.#home, 'unused'), '--json'])
    const { keys } = JSON.parse(info) as { keys: { name: string; type: string; choices?: string[] }[] }
    this.#add([
      ...shapeOfLines(`json ${role} --config-info $`, info),
      ...shapeOfLines(`json ${role} --config-check $`, checked),
    ])
    this.#add(
      keys.flatMap(({ name, type, choices = [] }) => [
        `config ${role} ${name}: ${type}`,
        ...choices.map(choice => `config ${role} ${name} = ${choice}`),
      ]),
    )
  }

  async #http(role: string, address: string, path: string): Promise<void> {
    // No route takes PUT. The refusal lists the methods that the path does take, and nothing is changed.
    const refusal = await request(address, this.#fill(path), 'PUT')
    this.#add(
      (/ takes (.*), not PUT/.exec(refusal.text)?.[1]?.split(', ') ?? []).map(
        method => `route ${role} ${method} ${path}`,
      ),
    )
    const { isOk, isJson, text } = await request(address, this.#fill(path), 'GET')
    if (!isOk) return
    this.#add([`route ${role} GET ${path}`])
    if (path === '/metrics')
      this.#add(metricLines(role, text).filter(line => role !== 'node' || line.includes(' karst_node_')))
    // The keys of /config are the configuration keys.
    else if (path !== '/config' && isJson) this.#add(shapeOf(`http ${role} ${path} $`, JSON.parse(text)))
  }
}

/** `fetch` takes several times as much CPU time for these hundreds of requests. */
async function request(
  address: string,
  path: string,
  method: string,
): Promise<{ isOk: boolean; isJson: boolean; text: string }> {
  const [response] = (await once(
    httpRequest(`http://${address}${path}`, { method, agent: false }).end(),
    'response',
  )) as [IncomingMessage]
  return {
    isOk: response.statusCode === 200,
    isJson: /json/.test(response.headers['content-type'] ?? ''),
    text: await textOf(response),
  }
}
