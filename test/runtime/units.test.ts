/** packaging/systemd as an operator installs it: what the units start takes its flags, and the example configurations have no mistakes. */
import { spawnSync } from 'node:child_process'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { fatalExitCode } from '../../src/server/process/run-node.js'
import { folder, karst } from '../cli/kit.js'

const root = fileURLToPath(new URL('../../../', import.meta.url))
const packaging = join(root, 'packaging/systemd')
const unitFiles = readdirSync(packaging).filter(name => /\.(service|target)$/.test(name))
const instances = readdirSync(join(packaging, 'example')).map(name => basename(name, '.toml'))

/** The value of a line that is there once. */
function valueOf(unit: string, key: string): string {
  const values = [...unit.matchAll(new RegExp(`^${key}=(.*)$`, 'gm'))].map(match => match[1] ?? '')
  if (values.length !== 1) throw new Error(`${key} is there ${values.length} times`)
  return values[0] ?? ''
}

t.test('each example starts under its unit', async t => {
  t.same(instances, ['node-1', 'pd-1', 'store-1', 'store-2', 'store-3'])
  for (const name of instances) {
    const unit = readFileSync(join(packaging, `karst-${name.replace(/-.*/, '')}@.service`), 'utf8')
    const [program, ...args] = valueOf(unit, 'ExecStart')
      .replaceAll('%i', name)
      .replace('/etc/karst/', `${packaging}/example/`)
      .split(' ')
    t.equal(program, '/opt/karst/bin/karst.mjs')
    const { code, err } = await karst([...args, '--config-check'])
    t.same([code, err], [0, ''], name)
    t.ok(
      args.includes(`/var/lib/${valueOf(unit, 'StateDirectory').replace('%i', name)}`),
      'its data is where it may write',
    )
    t.equal(valueOf(unit, 'Type'), 'notify')
    t.not(valueOf(unit, 'RestartPreventExitStatus'), String(fatalExitCode), 'a bug does not keep a node down')
    t.notMatch(unit, /^MemoryDenyWriteExecute/m)
  }
})

t.test('systemd finds nothing wrong with the units, where there is one to ask', async t => {
  const dir = folder(t)
  for (const name of unitFiles)
    writeFileSync(join(dir, name), readFileSync(join(packaging, name), 'utf8').replaceAll('/opt/karst/', root))
  const units = instances.map(name => join(dir, `karst-${name.replace('-', `@${name.replace(/-.*/, '')}-`)}.service`))
  const { error, status, stdout, stderr } = spawnSync('systemd-analyze', ['verify', '--man=no', ...units], {
    encoding: 'utf8',
    env: { ...process.env, SYSTEMD_UNIT_PATH: `${dir}:` },
  })
  if (error === undefined) t.same([status, stdout, stderr], [0, '', ''])
  else t.match(error, { code: 'ENOENT' })
})
