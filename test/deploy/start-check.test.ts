/** The check of a start: `--start-check`, and its script with a stand-in for systemd. */
import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { packageRoot } from '#package'
import { parseFacts } from '../../src/deploy/probe.js'
import { plaintextDropIns } from '../../src/deploy/render.js'
import { unitScript } from '../../src/deploy/scripts.js'
import { startCheckScript } from '../../src/deploy/start-check.js'
import { parseTopology } from '../../src/deploy/topology.js'
import { startMistakes } from '../../src/cli/node/start-check.js'
import { encryptionSettings } from '../../src/config/encryption-fields.js'
import type { Schema } from '../../src/config/fields.js'
import { mustLoadConfig } from '../../src/config/load.js'
import { nodeSchema } from '../../src/config/node-schema.js'
import { pdSchema } from '../../src/config/pd-schema.js'
import { DataKeys } from '../../src/security/encryption/data-keys.js'
import { folder, program } from '../cli/kit.js'

const root = folder(t)
for (const name of ['bin', 'run', 'etc/karst', 'disk/slot-1']) mkdirSync(join(root, name), { recursive: true })
const write = (name: string, text: string, mode = 0o600): string => {
  writeFileSync(join(root, name), text, { mode })
  return join(root, name)
}
const read = (name: string): string => readFileSync(join(root, name), 'utf8')
const key = write('etc/karst/master.key', `${'1a'.repeat(32)}\n`)
const other = write('other.key', `${'2b'.repeat(32)}\n`)
const encrypted = (path: string): Record<string, string> => ({
  'security.encryption.data-encryption-method': 'aes256-ctr',
  'security.encryption.master-key.type': 'file',
  'security.encryption.master-key.path': path,
})

t.test('--start-check finds what --config-check cannot, and writes nothing', async t => {
  const ofNode = { 'storage.data-dir': [join(root, 'disk')] }
  const found = async (schema: Schema, keys: Record<string, unknown>): Promise<string> =>
    (await startMistakes(mustLoadConfig(schema, { flags: {}, keys }))).map(one => one.text).join('\n')
  const settings = encryptionSettings(mustLoadConfig(nodeSchema, { flags: {}, keys: encrypted(key) }))
  await DataKeys.open(join(root, 'disk/slot-1'), settings)
  const before = read('disk/slot-1/KEYS.json')
  t.equal(await found(nodeSchema, { ...ofNode, ...encrypted(key) }), '')
  t.match(await found(nodeSchema, { ...ofNode, ...encrypted(other) }), /slot-1\/KEYS\.json .* it is the wrong key/)
  t.match(await found(nodeSchema, ofNode), /need their master key, and none is set/)
  const previous = {
    'security.encryption.previous-master-key.type': 'file',
    'security.encryption.previous-master-key.path': key,
  }
  t.equal(await found(nodeSchema, { ...ofNode, ...encrypted(other), ...previous }), '')
  t.match(await found(nodeSchema, { ...ofNode, ...encrypted(`${key}.gone`), ...previous }), /cannot be the master key/)
  t.equal(read('disk/slot-1/KEYS.json'), before)

  const ofPd = { 'data-dir': join(root, 'new') }
  t.equal(await found(pdSchema, { ...ofPd, ...encrypted(key), 'log.file.filename': join(root, 'logs/pd.log') }), '')
  t.match(
    await found(pdSchema, {
      ...ofPd,
      ...encrypted(write('short.key', 'abc')),
      'log.file.filename': join(key, 'pd.log'),
      'security.status-token-file': join(root, 'token'),
      'security.cluster-secret-file': write('secret', 'x', 0o644),
    }),
    /secret .* other users.*\n.*token cannot be read.*\nlog\.file\.filename cannot be used.*\n.*64 hex digits/,
  )
  t.notOk(['new', 'logs'].some(name => existsSync(join(root, name))))
})

const programs = {
  systemctl: `case $1 in
cat) cat ${packageRoot}/packaging/systemd/karst-pd@.service; printf '[Unit]\\nWants=x\\n[Service]\\nEnvironment=A=1\\n' ;;
start) cp ${root}/run/systemd/system/$2 ${root}/unit
  $(sed -n 's/^ExecStart=//p' ${root}/unit | tail -n 1) >> $(sed -n 's/^StandardOutput=append://p' ${root}/unit) 2>&1 ;;
restart) exit 1 ;;
esac`,
  // As in Debian 12, whose --lines counts from the start of --since.
  journalctl: 'count=100; for word; do [ "$last" != --lines ] || count=$word; last=$word; done; seq $count',
  install:
    'for word; do shift; case $word in -o|-g|karst) ;; *) set -- "$@" "$word" ;; esac; done; exec /usr/bin/install "$@"',
  stat: 'echo root',
  sleep: 'exec /bin/sleep 0.05',
  chown: `echo "$@" >> ${root}/owners`,
  karst: `exec ${process.execPath} ${program} "$@"`,
  'old-karst': 'echo no errors',
}
for (const [name, text] of Object.entries(programs)) write(`bin/${name}`, `#!/bin/sh\n${text}\n`, 0o755)

/** Runs a script with the host's system folders in `root`. */
function run(script: string): { status: number | null; stderr: string } {
  const moved = script.replace(/(^|[ >=:'"])\/(etc|run|var\/lib)\//gm, `$1${root}/$2/`)
  return spawnSync('sh', ['-ec', moved], {
    encoding: 'utf8',
    env: { ...process.env, PATH: `${root}/bin:${process.env['PATH']}` },
  })
}

t.test('the check of a host without TLS has the consent that its unit will get', async t => {
  const host = parseTopology('t', 'tls = false\n[[host]]\naddress = "db"\nservices = ["pd", "node"]').hosts[0]!
  const check = { services: ['pd'], files: plaintextDropIns(false, host), program: 'old-karst' } as const
  t.match(run(startCheckScript({ host, facts: parseFacts('', [], 0, 0) }, check)), { status: 0 })
  t.match(read('unit'), /^Environment=KARST_ALLOW_PLAINTEXT=1$/m)
})

t.test("the script runs the check in a copy of the unit, on copies of the host's new files", async t => {
  const host = parseTopology('t', '[[host]]\naddress = "db"\nservices = ["pd", "node"]').hosts[0]!
  const check = (keyPath: string, probed: string, karst = 'karst'): ReturnType<typeof run> => {
    const text = Object.entries(encrypted(keyPath))
      .map(([name, value]) => `${name} = "${value}"\n`)
      .join('')
    const files = [
      { path: '/etc/karst/cluster-secret', text: `${'0123456789abcdef'.repeat(4)}\n`, isPrivate: true },
      { path: '/etc/karst/pd-db.toml', text, service: 'pd' },
    ] as const
    return run(
      startCheckScript({ host, facts: parseFacts(probed, [], 0, 0) }, { services: ['pd'], files, program: karst }),
    )
  }
  t.match(check('/etc/karst/master.key', ''), { status: 0, stderr: /^$/ })
  t.equal(read('owners'), `karst ${key}\n`, 'a new host gives its key to the user karst')
  t.match(
    read('unit'),
    /^User=karst$[^]*^ProtectHome=yes$[^]*^Environment=A=1$[^]*^Type=oneshot$[^]*^StateDirectory=$/m,
  )
  t.notMatch(read('unit'), /Wants=|Before=|WantedBy=/)
  t.match(check(write('no-key', 'root:x\n'), ''), {
    status: 1,
    stderr: /PD could not start, so nothing was stopped[^]*64 hex digits/,
  })
  t.match(check(key, 'data pd-db', 'old-karst'), { status: 0 })
  t.match(check(`${key}.gone`, 'data pd-db', 'old-karst'), { status: 1, stderr: /master\.key\.gone/ })
  t.equal(read('owners'), `karst ${key}\n`, 'no other file changes its owner, and none on a host in use')
  t.same([readdirSync(join(root, 'etc/karst')), readdirSync(join(root, 'run/systemd/system'))], [['master.key'], []])
  t.notOk(existsSync(join(root, 'run/karst-start-check')))
})

t.test("a failed start shows the journal's last lines", async t => {
  t.match(run(unitScript('restart', 'db', 'pd')), { status: 1, stderr: /^81\n[^]*\n100\n$/ })
})
