/** Nodes started with the command lines and files that TiUP writes. */
import { randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { freePorts } from '../../src/verify/free-ports.js'
import { folder, karst, karstUntil, serve } from './kit.js'

t.test("TiUP's command lines start PD, a joining member and a store", async t => {
  const dir = folder(t)
  const file = (name: string, text: string | Buffer, mode = 0o600): string => {
    writeFileSync(join(dir, name), text, { mode })
    return join(dir, name)
  }
  const [client, peer, client2, peer2, address] = await freePorts(5)
  const word = randomBytes(32).toString('base64')
  const common = (name: string, secret: string | Buffer): string[] => [
    `--data-dir=${join(dir, name)}`,
    '--cluster-secret-file',
    file(`${name}.secret`, secret),
    '--status-addr=127.0.0.1:0',
    '--json',
  ]
  const urls = (kind: string, port: number | undefined): string[] => [
    `--${kind}-urls=http://127.0.0.1:${port}`,
    `--advertise-${kind}-urls=http://localhost:${port}`,
  ]
  const pdFile = file(
    'pd.toml',
    '\ufefflease = 3\r\n[replication]\r\nmax-replicas = 1\r\nenable-placement-rules = true\r\n',
  )
  const pd = serve(t, [
    'pd',
    '--name=pd-0',
    `--config=${pdFile}`,
    ...urls('client', client),
    ...urls('peer', peer),
    `--initial-cluster=pd-0=http://localhost:${peer}`,
    ...common('pd-0', word),
  ])
  await pd.line
  const storeFile = file(
    'tikv.toml',
    '[rocksdb]\nmax-open-files = 256\n[raftdb]\nmax-open-files = 256\n[storage]\nreserve-space = 0\n',
  )
  const store = serve(t, [
    'store',
    `--addr=127.0.0.1:${address}`,
    `--advertise-addr=127.0.0.1:${address}`,
    '-C',
    storeFile,
    '-L',
    'warning',
    `--pd-endpoints=http://127.0.0.1:${client}`,
    '--standard-grpc-addr=127.0.0.1:0',
    ...common('tikv-0', Buffer.from(`\ufeff${word}\r\n`, 'utf16le')),
  ])
  await store.line
  const flags = ['--pd', `127.0.0.1:${client}`, '--timeout', '60s']
  t.match(await karst(['kv', 'put', 'a', '1', ...flags]), { code: 0 })
  t.match(store.text.err.match(/^.*config\.warning.*$/gm), {
    length: 1,
    0: /rocksdb.max-open-files, raftdb.max-open-files/,
  })
  t.match(pd.text.err, /config\.warning.*lease, replication.enable-placement-rules/)

  await serve(t, [
    'pd',
    '--name=pd-1',
    ...urls('client', client2),
    ...urls('peer', peer2),
    `--join=http://127.0.0.1:${client}`,
    ...common('pd-1', `\ufeff${word}\n`),
  ]).line
  const advertised = `http://localhost:${peer2}`
  t.match(
    (await karstUntil(['ctl', 'member', '--json', ...flags], ({ out }) => out.includes(advertised))).out,
    advertised,
  )
})
