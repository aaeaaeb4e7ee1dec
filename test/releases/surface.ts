/**
 * Lists the public surface of a release as lines of text, by running it: commands and flags, configuration keys, the fields of JSON
 * output, HTTP routes and metrics. A request that a release does not know yields no lines.
 */
import { join } from 'node:path'
import { patienceMs } from '../../src/verify/waiting.js'
import type { CliReport } from './cli-preload.js'
import { Nodes, runCli, startService } from './nodes.js'
import type { Node } from './nodes.js'
import { libraryOf } from './releases.js'
import { ctlCommands, kvCommands, pdPaths, splitCommand, storePaths } from './surface-requests.js'
import { librarySurface } from './surface-types.js'

/** One line per field, with its type. Keys that are ids or names of stores become `*`. */
export function shapeOf(path: string, value: unknown): string[] {
  if (value === null) return [path]
  if (Array.isArray(value)) return [`${path}: array`, ...value.flatMap(one => shapeOf(`${path}[]`, one))]
  if (typeof value !== 'object') return [`${path}: ${typeof value}`]
  return [`${path}: object`, ...Object.entries(value).flatMap(([key, one]) => shapeOf(`${path}.${/^\d+$/.test(key) ? '*' : key}`, one))]
}

const shapeOfLines = (path: string, text: string): string[] =>
  text.split('\n').filter(line => /^[[{]/.test(line)).flatMap(line => shapeOf(path, JSON.parse(line)))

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
    return name === undefined ? [] : [...labels.matchAll(/(\w+)="/g)].map(([, label]) => `metric ${role} ${name}{${label}}`)
  })
}

/** Runs a release, with a small cluster of its own. */
export class SurfaceProbe {
  readonly found = new Set<string>()
  readonly #root: string
  readonly #home: string
  #nodes: Nodes | undefined
  readonly #ids = new Map<string, string>()

  constructor(root: string, home: string) {
    this.#root = root
    this.#home = home
  }

  async close(): Promise<void> { await this.#nodes?.kill() }

  #add(lines: readonly string[]): void { for (const line of lines) this.found.add(line) }
  #fill(text: string): string { return text.replace(/[A-Z]{5,}/g, name => this.#ids.get(name) ?? name) }

  /** Everything that does not depend on timing. Starts the cluster. */
  async probeOnce(isRecording: boolean): Promise<void> {
    const [root, home] = [this.#root, this.#home]
    this.#add(await librarySurface(root, isRecording))
    for (const command of ['playground', 'top', 'bench', 'verify']) await this.#commands(command, [])
    await this.#commands('sim', ['--seed 1 --level raft --until 1s', '--seed 1 --level cluster --until 1s'])
    for (const role of ['pd', 'store']) await this.#configKeys(role)
    this.#add(shapeOfLines('json usage error $', (await runCli(root, home, ['--no-such-flag', '--json'])).out))
    const playground = startService(root, home, ['playground', '--in-memory', '--stores', '1', '--pd-port', '0'])
    this.#add(shapeOf('json playground $', await playground.ready.finally(() => playground.stop('SIGKILL'))))

    const storeArgs = ['--labels', 'zone=a', '--set', 'raftstore.raft-election-timeout-ticks=50', '--set', 'raftstore.pd-store-heartbeat-tick-interval=500ms']
    const nodes = this.#nodes = await Nodes.plan(home, { pd: 1, stores: 2, storeArgs, pdArgs: ['--set', 'replication.max-replicas=2'] })
    const pd = await nodes.pd[0]!.start(root)
    // Its field `unknown` is a string only until the stores have reported, so it is probed before they start.
    await this.#commands('ctl', ['store progress'])
    const [store] = await Promise.all(nodes.stores.map(node => node.start(root)))
    this.#add([...shapeOf('json pd $', pd), ...shapeOf('json store $', store)])
    await nodes.untilReplicated()
    const { regions } = await (await nodes.pd[0]!.fetch('/pd/api/v1/regions')).json() as { regions: { id: number }[] }
    this.#ids.set('REGION', String(regions[0]!.id)).set('STORE', String(store!.storeId))
    await this.#commands('kv', kvCommands)
    await this.#commands('ctl', [splitCommand])
    await nodes.untilReplicated(2)
  }

  /** What a cluster reports only after a heartbeat or a scheduling round. May be repeated; `found` only grows. */
  async probeCluster(paths: readonly string[] = pdPaths): Promise<void> {
    const nodes = this.#nodes!
    const client = await (await libraryOf(this.#root)).connect({ pd: [...nodes.pdAddresses], timeoutMs: patienceMs })
    try {
      await client.raw.put('library', 'value')
      await client.raw.get('library')
      // An open watch holds a GC barrier, so that there is one to report.
      if ('watch' in client) await client.watch({ key: 't', withState: true, signal: AbortSignal.timeout(patienceMs) })[Symbol.asyncIterator]().next()
      await this.#commands('ctl', ctlCommands)
      for (const path of paths) await this.#http('pd', nodes.pd[0]!, path)
      for (const store of nodes.stores) for (const path of storePaths) await this.#http('store', store, path)
    } finally {
      await client.close()
    }
  }

  async #report(command: string, commandLines: readonly (readonly string[])[]): Promise<CliReport> {
    const { code, out, err } = await runCli(this.#root, this.#home, [command], {
      NODE_OPTIONS: `--import ${new URL('cli-preload.js', import.meta.url).href}`, KARST_COMMAND_LINES: JSON.stringify(commandLines),
    })
    if (code !== 0) throw new Error(`karst ${command} exited with ${code}: ${out}${err}`)
    const report = JSON.parse(out) as CliReport
    this.#add(report.tree.map(line => `cli ${line}`))
    return report
  }

  async #commands(command: string, lines: readonly string[]): Promise<void> {
    const common = this.#nodes === undefined ? [] : ['--pd', this.#nodes.pdAddresses.join(), '--timeout', `${patienceMs}ms`]
    const { outputs } = await this.#report(command, lines.map(line => [command, ...this.#fill(line).split(' '), ...common, '--json']))
    outputs.forEach((output, at) => { this.#add(shapeOfLines(`json ${command} ${lines[at]} $`, output)) })
  }

  async #configKeys(role: string): Promise<void> {
    const check = [role, '--config-check', '--data-dir', join(this.#home, 'unused'), '--json']
    const { outputs: [info = '', checked = ''] } = await this.#report(role, [[role, '--config-info', 'json'], check])
    const { keys } = JSON.parse(info) as { keys: { name: string; type: string; choices?: string[] }[] }
    this.#add([...shapeOfLines(`json ${role} --config-info $`, info), ...shapeOfLines(`json ${role} --config-check $`, checked)])
    this.#add(keys.flatMap(({ name, type, choices = [] }) =>
      [`config ${role} ${name}: ${type}`, ...choices.map(choice => `config ${role} ${name} = ${choice}`)]))
  }

  async #http(role: string, node: Node, path: string): Promise<void> {
    // No route takes PUT. The refusal lists the methods that the path does take, and nothing is changed.
    const refusal = await (await node.fetch(this.#fill(path), { method: 'PUT' })).text()
    this.#add((/ takes (.*), not PUT/.exec(refusal)?.[1]?.split(', ') ?? []).map(method => `route ${role} ${method} ${path}`))
    const response = await node.fetch(this.#fill(path))
    const text = await response.text()
    if (!response.ok) return
    this.#add([`route ${role} GET ${path}`])
    if (path === '/metrics') this.#add(metricLines(role, text))
    // The keys of /config are the configuration keys.
    else if (path !== '/config' && response.headers.get('content-type')?.includes('json') === true) {
      this.#add(shapeOf(`http ${role} ${path} $`, JSON.parse(text)))
    }
  }
}
