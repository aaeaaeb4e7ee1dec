import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { promisify } from 'node:util'
import t from 'tap'
import { folder, karst, patientElections, program } from '../kit.js'

t.test('karst playground --tls prints commands that work', async t => {
  const cwd = folder(t)
  const args = [
    'playground',
    '--tls',
    '--stores',
    '1',
    '--pd-port',
    '0',
    '--set',
    'server.graceful-shutdown-timeout=0',
    ...patientElections,
  ]
  const playground = spawn(process.execPath, [program, ...args], { cwd, stdio: ['ignore', 'pipe', 'ignore'] })
  const exited = once(playground, 'exit')
  t.teardown(async () => {
    playground.kill('SIGTERM')
    await exited
  })
  const commands: string[] = []
  for await (const line of createInterface({ input: playground.stdout })) {
    if (line.startsWith('Add a store')) break
    if (/^ {2}(export |curl |\S+ (kv|ctl|top) )/.test(line)) commands.push(line)
  }
  const { stdout } = await promisify(execFile)('/bin/sh', ['-ec', commands.join('\n')], { cwd })
  t.match(stdout, /^ready\nok\nworld\n[^]*store 1[^]*HOTTEST/)

  const pd = ['--pd', /--pd (\S+)/.exec(commands.join(' '))![1]!, '--json']
  const file = (name: string): string => join(cwd, 'karst-data', 'tls', `${name}.pem`)
  const reader = ['--ca-path', file('ca'), '--cert-path', file('reader'), '--key-path', file('reader-key')]
  t.match(await karst(['kv', 'put', 'k', 'v', ...pd, ...reader]), { code: 1, out: /"PermissionDenied"/ })
  t.match(await karst(['kv', 'get', 'k', ...pd, ...reader.slice(0, 4)]), { code: 2, out: /add --key-path/ })
  t.match(await karst(['ctl', 'store', ...pd, '--timeout', '4s']), {
    code: 1,
    out: /plaintext connection to a TLS port/,
  })
})
