/** The topology file, and the files that are derived from it. */
import { readFileSync } from 'node:fs'
import t from 'tap'
import { parse } from 'yaml'
import { stateFor } from '../../src/deploy/plan-deploy.js'
import { clientFiles, hostFiles } from '../../src/deploy/render.js'
import { parseTopology, topologyTemplate } from '../../src/deploy/topology.js'
import { mustLoadConfig, type ConfigValues } from '../../src/config/load.js'
import { nodeSchema } from '../../src/config/node-schema.js'
import { pdSchema } from '../../src/config/pd-schema.js'
import { readToml } from '../../src/config/toml.js'
import type { CommandError } from '../../src/runtime/process/command-error.js'
import { testCertificate } from '../../src/security/test-authority.js'
import { folder } from '../cli/kit.js'
import { read } from '../docs/markdown.js'

const credentials = { secret: 'secret\n', access: '{}', pem: (name: string) => `${name}\n` }
const host = '[[host]]\naddress = "db-1"\nservices = ["pd", "node"]\n'

function mistakesOf(text: string): unknown {
  try {
    return parseTopology('t', text)
  } catch (error) {
    return (error as CommandError).details?.['mistakes']
  }
}

/** The first host's files, as its services load them. */
function load(text: string): { pd: ConfigValues; node: ConfigValues; dropIn: string | undefined } {
  const topology = parseTopology('t', text)
  const files = hostFiles(topology, stateFor(topology, undefined), topology.hosts[0]!, credentials)
  const [pd, node] = [pdSchema, nodeSchema].map((schema, at) => {
    const { path, text: toml } = files.filter(file => file.path.endsWith('.toml'))[at]!
    return mustLoadConfig(schema, { files: [{ path, toml: readToml(toml) }], flags: {}, exists: () => false })
  })
  return { pd: pd!, node: node!, dropIn: files.find(file => file.path.endsWith('.conf'))?.text }
}

t.test('the template, its commented options and the example of the manual are valid', async t => {
  const template = topologyTemplate(['fd00::1', 'db-2.example.com', '10.0.0.3', '10.0.0.4'])
  t.same(
    parseTopology('t', template).hosts.map(one => one.services.join()),
    ['pd,node', 'pd,node', 'pd,node', 'node'],
  )
  const { pd, node } = load(template.replace(/^# (?=[\w.-]+ = )/gm, ''))
  t.equal(pd.text('initial-cluster').split(',')[0], 'pd-fd00--1=https://[fd00::1]:2380')
  t.same(pd.list('security.admin-cn'), ['admin', 'tidb', 'alice'])
  t.same(node.labels('server.labels'), { zone: 'a', host: 'fd00--1', rack: 'r1' })
  t.equal(node.number('node.stores'), 8, "a host's setting overrides the cluster's")
  t.same([...pd.warnings, ...node.warnings], [])
  t.same(
    load(/## The topology\s+```toml\n([^]*?)```/.exec(read('docs/reference/topology.md'))![1]!).node.list(
      'storage.data-dir',
    ),
    ['/mnt/a/karst', '/mnt/b/karst'],
  )
})

t.test('a node leaves half of the memory to a TiDB on its host, unless the topology sizes it', async t => {
  const shared = host.replace('"node"', '"node", "tidb"')
  const limitOf = (text: string): unknown => parseTopology('t', text).hosts[0]!.settings.node['memory-usage-limit']
  const sized = ['node.memory-usage-limit = "6GiB"', 'node.storage.block-cache.capacity = "1GiB"']
  t.strictSame([host, shared, ...sized.map(line => shared + line)].map(limitOf), [undefined, '50%', '6GiB', undefined])
  t.ok(load(shared).node.number('memory-usage-limit') > 0)
})

t.test("a percentage of a host's memory is not checked against this machine's", async t => {
  const sized = (limit: string, cache: string): string =>
    `${host}node.memory-usage-limit = "${limit}"\nnode.storage.block-cache.capacity = "${cache}"`
  for (const [limit, cache] of [
    ['1%', '0'],
    ['50%', '512GiB'],
    ['2GiB', '45%'],
  ] as const)
    t.has(mistakesOf(sized(limit, cache)), { hosts: [{ settings: { node: { 'memory-usage-limit': limit } } }] })
  t.match(mistakesOf(sized('150%', '0')), [/memory-usage-limit must be a size/])
  t.match(mistakesOf(sized('1GiB', '2GiB')), [/must exceed/])
})

t.test('all mistakes are reported with their lines', async t => {
  const text = `tsl = false
[node]
server = { addr = "a:1" }
log.level = "loud"
[certificates]
read-only = ["admin"]
admin = ["ca"]
[[host]]
address = "-oProxyCommand=x"
ssh = "-oProxyCommand=x"
disks = ["/home/karst"]
zone = "a b"
[[host]]
servces = ["pd"]`
  const mistakes = (mistakesOf(text) as string[]).join('\n')
  for (const expected of [
    /^t:1:1: unknown key tsl; did you mean tls\?/m,
    /^t:3:1: server\.addr follows from/m,
    /^t:4:1: log\.level must be one of/m,
    /^t: the certificate admin has two roles/m,
    /^t:7:1: admin must be/m,
    /^t:9:1: address must be/m,
    /^t:10:1: ssh must be/m,
    /^t:11:1: disks must be/m,
    /invalid label value "a b"/,
    /^t: host number 2 has no address/m,
    /^t:14:1: unknown key host\.servces; did you mean host\.services\?/m,
    /0 hosts have the service "pd"/,
  ])
    t.match(mistakes, expected)
  t.match(mistakesOf(host + host), [/db-1 is listed twice/])
  for (const disks of ['"mnt"', '"/"', '"/mnt/../etc"', '"/mnt/a\\nb"', '"/a", "/a"', '"/mnt/a", "/mnt/a/b"', '1'])
    t.match(mistakesOf(`${host}disks = [${disks}]`), [/disk/], disks)
  t.match(mistakesOf('tls = '), [/^t:1:\d+: /, /0 hosts have the service "pd"/, /no host has the service "node"/])
})

t.test('paths stay text in the configuration and in the unit', async t => {
  const disk = '/mnt/a-b/"x" 100%i \\ é'
  const { node, dropIn } = load(`${host}disks = [${JSON.stringify(disk)}]`)
  t.same(node.list('storage.data-dir'), [disk])
  t.match(dropIn, String.raw`ReadWritePaths="-/mnt/a-b/\"x\" 100%%i \\ é"`)
  t.match(
    dropIn,
    String.raw`After=mnt.mount mnt-a\x2db.mount mnt-a\x2db-\x22x\x22\x20100\x25i\x20\x5c\x20\xc3\xa9.mount`,
  )
})

t.test('TiDB and Prometheus get complete folders, with or without TLS', async t => {
  const certificate = readFileSync((await testCertificate(folder(t), 'admin')).certPath, 'utf8')
  const issued = { ...credentials, pem: () => certificate }
  for (const tls of [true, false]) {
    const text = `tls = ${tls}\ntidb.hosts = ["10.0.0.21"]\n${host}`
    const files = new Map(clientFiles(parseTopology('t', text), issued, '').map(file => [file.path, file.text]))
    const tidb = files.get('tidb/tidb.toml')!
    const prometheus = files.get('prometheus/prometheus.yml')!
    t.match(tidb, 'path = "db-1:2379"')
    t.match(parse(prometheus), {
      scrape_configs: [3380, 20180].map(port => ({ static_configs: [{ targets: [`db-1:${port}`] }] })),
    })
    const named = Object.entries({ tidb, prometheus }).flatMap(([program, config]) =>
      (config.match(/[\w-]+\.pem/g) ?? []).map(name => `${program}/${name}`),
    )
    t.same(new Set(named), new Set([...files.keys()].filter(path => path.endsWith('.pem'))))
    t.equal(named.length > 0, tls)
    t.same(load(text).pd.list('security.tidb-hosts'), tls ? [] : ['10.0.0.21'])
  }
})

t.test("tenants' ports and names", async t => {
  const { pd, node } = load(`api-v2 = true\n${host}`)
  t.same([pd.text('grpc-addr'), node.text('server.grpc-addr')], ['db-1:2381', 'db-1:23160'])
  t.match(mistakesOf(`[grants]\nshop = { read-write = ["1"] }\n${host}`), [/shop: .*number/])
  t.match(mistakesOf(`[grants]\ntidb-db-1 = { read-write = ["a"] }\n${host.replace('"node"', '"node", "tidb"')}`), [
    /tidb-db-1 is that of a host's service/,
  ])
})
