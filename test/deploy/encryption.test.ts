/** The section `[encryption]`, and its warnings. The probe's lines run in a real shell, on files in a temporary folder. */
import { execFileSync } from 'node:child_process'
import { chmodSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { Findings } from '../../src/deploy/checks.js'
import { encryptionExtension } from '../../src/deploy/encryption-checks.js'
import type { StatusInput } from '../../src/deploy/extension.js'
import { parseFacts } from '../../src/deploy/probe.js'
import { backupFiles } from '../../src/deploy/services/backup.js'
import { parseTopology, type Topology } from '../../src/deploy/topology.js'
import { newKeyFile } from '../security/encryption/kit.js'
import { folder } from '../cli/kit.js'

const hosts = ['a', 'b'].map(address => `[[host]]\naddress = "${address}"\nservices = ["pd", "node"]\n`).join('')
const backup = '[backup]\nlocation = "s3://bucket/karst"\n'
const parse = (section: string, more = backup): Topology =>
  parseTopology('t', `[encryption]\n${section}\n${more}${hosts}`)
const kms = 'master-key = { type = "kms", key-id = "alias/karst" }'

/** @param outputOf  what the probe prints on a host */
async function findings(topology: Topology, outputOf: (script: string, at: number) => string): Promise<string[]> {
  const found = new Findings()
  const surveyed = topology.hosts.map((host, at) => ({
    host,
    facts: parseFacts(outputOf(encryptionExtension.probe!(host, topology), at), [], 0, 0),
  }))
  await encryptionExtension.status!({ folder: { topology }, hosts: surveyed, found } as unknown as StatusInput)
  return [...found.problems, ...found.warnings]
}

t.test('one line encrypts PD, the stores and the backups', async t => {
  const topology = parse('master-key = "/keys/m"')
  const [host] = topology.hosts
  const settings = {
    'security.encryption.master-key.type': 'file',
    'security.encryption.master-key.path': '/keys/m',
    'security.encryption.data-encryption-method': 'aes256-ctr',
  }
  t.same([host!.settings.pd, host!.settings.node], [settings, settings])
  const location = backupFiles(host!, topology, topology.backup!).find(({ path }) => path.endsWith('location.json'))!
  t.match(JSON.parse(location.text), { flags: ['--key-file', '/keys/m'] })
  t.equal(parse(`${kms}\nbackup-key = "/keys/b"`).backupKey, '/keys/b')
  t.equal(parse('master-key = "/keys/m"\nbackup-key = false').backupKey, undefined)
  t.same(parse('').hosts[0]!.settings.pd, {})
})

t.test('mistakes', async t => {
  t.throws(() => parse('master-key = "m.key"'), /t:2:\d+: master-key must be an absolute path/)
  t.throws(() => parse('master-kye = "/m"'), /master-kye/)
  t.throws(() => parse('data-encryption-method = "aes128-ctr"'), /needs a master key/)
  t.throws(() => parse('master-key = "/n"\nprevious-master-key = "/m"'), /the backups keep their key/)
  t.throws(() => parse(`${kms}\nprevious-master-key = "/m"`), /the backups keep their key/)
  t.throws(() => parse(`previous-${kms}\nmaster-key = "/m"`), /the backups keep their key/)
  t.throws(() => parse(kms, '[pd]\nsecurity.encryption.data-encryption-method = "plaintext"\n'), /replaces the keys/)
})

t.test('warnings', async t => {
  const path = join(folder(t), "a key's file")
  const run = (script: string): string => execFileSync('sh', ['-c', `${script}\ntrue`], { encoding: 'utf8' })
  const topology = parse(`master-key = "${path}"\nbackup-key = false`, '')
  const dataOn = (disk: string): Topology => ({
    ...topology,
    hosts: [{ ...topology.hosts[0]!, services: ['node'], disks: [disk] }],
  })
  // The test's user stands for the user karst.
  const asKarst = (script: string): string => run(script).replace(/^(keyfile \d \d+) \S+ \S+/gm, '$1 karst karst')
  newKeyFile(path)
  t.same(await findings(dataOn('/proc/karst/new'), asKarst), [])
  t.match(await findings(dataOn(`${path}.d/new`), asKarst), {
    length: 1,
    0: /^a: the master key .* is on the file system of the data/,
  })
  chmodSync(path, 0o644)
  t.match(await findings(dataOn('/proc'), asKarst), { length: 1, 0: /can be read by other users/ })
  t.match(await findings(parse(kms), run), [/encrypted, but its backups in s3:\/\/bucket\/karst are plaintext/])
  const separate = parse(`${kms}\nbackup-key = "${path}.none"`)
  t.match(await findings(separate, run), [/^a: the backup key .* is missing/, /^b: /])
  t.match(await findings(separate, (_, at) => `keyfile 0 600 karst karst ${at}`), [/the PD hosts have different keys/])
  t.match(await findings(separate, () => 'keyfile 0 664 karst karst 1'), [/^a: .* so every backup would fail/, /^b: /])
})
