/** The machines of the check, and the ways in which its steps use them. Importing this file creates the network. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { deserialize, serialize } from 'node:v8'
import { shellWord } from '../../../src/common/shell.js'
import { patienceMs, waitFor } from '../../../src/verify/waiting.js'
import { isolation, S3Server } from '../../backup/s3-server.js'
import { read } from '../../docs/markdown.js'
import { createNetwork, Machine, run } from './machines.js'

export const [folder, tidb] = process.argv.slice(2) as [string, string]
/** The words of `--without`. */
export const skipped = process.argv[6]!.split(',')
export const clusterPath = '/root/karst-cluster'
const page = read('docs/deploy/cluster.md') + read('docs/deploy/changes.md')
const ownAddress = '10.0.0.200'
export const s3Endpoint = `http://${ownAddress}:8333`
const versionOf = (name: string): string => run('dpkg-deb', '--field', join(folder, name), 'Version')
export const oldVersion = versionOf('old.deb')
export const newVersion = versionOf('new.deb')

/** The code blocks of a section of the page. */
export function commandsOf(heading: string, language = 'sh'): string[] {
  const section = page.split(/^## /m).find(text => text.startsWith(`${heading}\n`)) ?? ''
  const blocks = [...section.matchAll(/^```(\w+)\n([^]*?)^```/gm)].flatMap(([, kind, block]) =>
    kind === language ? block! : [],
  )
  assert.ok(blocks.length > 0, `the page has no ${language} block under "${heading}"`)
  return blocks
}

createNetwork(ownAddress)
export const machines = [1, 2, 3, 4, 100].map(
  at => new Machine(`10.0.0.${at}`, join(folder, 'base'), join(folder, 'machines')),
)
export const [first, second, third, fourth, operator] = machines as [Machine, Machine, Machine, Machine, Machine]
/** The cluster before and after the first host is replaced. */
export const founders = machines.slice(0, 3)
export const remaining = machines.slice(1, 4)

/** Serves the bucket on the machines' network. @returns a function that saves its objects for a run that continues */
export async function serveBucket(): Promise<() => void> {
  const s3 = await S3Server.start()
  const path = join(folder, 'machines/bucket')
  const saved = existsSync(path) ? (deserialize(readFileSync(path)) as Map<string, Buffer>) : []
  for (const [key, value] of saved) s3.objects.set(key, value)
  await once(createServer(s3.handle).listen(8333, ownAddress), 'listening')
  return () => writeFileSync(path, serialize(s3.objects))
}

export const echo = (text: string): void => void process.stdout.write(text.replace(/^(?=.)/gm, '    '))
const environment = Object.entries({ KARST_CLUSTER: clusterPath, AWS_ENDPOINT_URL: s3Endpoint, ...isolation })
export const inFolder = (script: string): string =>
  `export ${environment.map(pair => pair.join('=')).join(' ')}; ${script}`
/** Runs a script as the operator, and shows its output. */
export const type = (script: string): Promise<string> => operator.must(inFolder(script), echo)
export const ask = async <T>(command: string): Promise<T> => {
  const { text } = await operator.shell(inFolder(`${command} --json 2>/dev/null`))
  return JSON.parse(text) as T
}
/** The page's line that gives `karst backup` its S3 credentials. */
export const withS3 = (command: string): string => `${commandsOf('Back up')[0]!.split('\n')[0]}; ${command}`
/** @returns the rows, without the warning that MariaDB's client prints about an option of MySQL's */
export async function sql(statement: string, cluster = clusterPath): Promise<string> {
  const command = `mysql --defaults-file=${cluster}/mysql.cnf --skip-column-names --execute ${shellWord(statement)}`
  return await operator.must(`${command} 2>/run/mysql-errors || { cat /run/mysql-errors; exit 1; }`)
}
export const pemOf = (name: string): string => operator.read(`${clusterPath}/tls/${name}.pem`)

export function editTopology(edit: (text: string) => string, cluster = clusterPath): void {
  const before = operator.read(`${cluster}/topology.toml`)
  assert.notEqual(edit(before), before)
  operator.write(`${cluster}/topology.toml`, edit(before))
}

/** The process ids of the hosts' services. That of a unit which does not run is 0. */
export async function pidsOf(
  hosts: readonly Machine[],
  units = (address: string): string[] => [`karst-pd@pd-${address}`, `karst-node@node-${address}`],
): Promise<string[]> {
  const texts = hosts.map(host =>
    host.must(`systemctl show --value --property MainPID ${units(host.address).join(' ')}`),
  )
  return (await Promise.all(texts)).flatMap(text => text.split(/\s+/))
}

/** The loads that are running. */
export const loads = new Set<{ progress(): Promise<void>; expectHostLoss?(): void }>()

export async function ok(text: string): Promise<void> {
  for (const load of loads) await load.progress()
  console.log(`ok - ${text} (${Math.round(process.uptime())} s)`)
}

export async function mustRefuse(script: string, reason: RegExp, exitCode = 1): Promise<string> {
  const { code, text } = await operator.shell(inFolder(script), echo)
  assert.equal(code, exitCode)
  assert.match(text, reason)
  return text
}

/** Runs a command, and kills it and its ssh processes when it has printed `sign` and `when` is done. */
export async function interrupt(
  command: string,
  sign: RegExp,
  when = (): Promise<unknown> => Promise.resolve(),
): Promise<void> {
  let killed: Promise<unknown> | undefined
  let printed = ''
  const { code } = await operator.shell(
    inFolder(`exec setsid --wait sh -c ${shellWord(`echo $$ > /run/command.pid; exec ${command}`)}`),
    text => {
      echo(text)
      printed += text
      if (sign.test(printed)) killed ??= when().then(() => operator.must('kill -KILL -$(cat /run/command.pid)'))
    },
  )
  assert.ok(killed !== undefined && code > 1, `${command} was not interrupted`)
  await killed
}

/** Waits until `karst cluster status` finds no problem, and checks that no work is left. */
export async function assertWell(cluster = clusterPath): Promise<void> {
  const status = (): Promise<string> => operator.must(`karst cluster status --json --cluster ${cluster} 2>/dev/null`)
  assert.deepEqual(
    (JSON.parse(await waitFor('a healthy cluster', patienceMs, status, 5_000)) as { notes: string[] }).notes,
    [],
  )
}

/** Every target of the cluster's Prometheus, with 1 if its last scrape has succeeded and else 0. */
export async function scrapes(): Promise<Record<string, number>> {
  const curl = `cd ${clusterPath}/tls; curl -fsS --cacert ca.pem --cert monitor.pem --key monitor-key.pem`
  const { data } = JSON.parse(await operator.must(`${curl} https://${third.address}:9090/api/v1/targets`)) as {
    data: { activeTargets: { labels: { instance: string }; health: string }[] }
  }
  return Object.fromEntries(data.activeTargets.map(({ labels, health }) => [labels.instance, Number(health === 'up')]))
}

/** What `scrapes` gives for a healthy cluster. Each host but the third has TiDB. */
export const allScraped = (hosts: readonly Machine[]): Record<string, number> =>
  Object.fromEntries(
    hosts.flatMap(host =>
      [3380, 20180, 9100, ...(host === third ? [] : [10080])].map(port => [`${host.address}:${port}`, 1]),
    ),
  )
