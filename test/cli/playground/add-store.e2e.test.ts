import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import t from 'tap'
import { folder, karst, program } from '../kit.js'

async function firstMatch(child: ChildProcess, pattern: RegExp): Promise<string> {
  for await (const line of createInterface({ input: child.stdout! })) if (pattern.test(line)) return line
  throw new Error(`the process exited without printing ${pattern}`)
}

t.test('the command that the playground prints adds a store when it is pasted into a shell', async t => {
  const cwd = folder(t)
  const start = (command: string, args: readonly string[]): ChildProcess => {
    const child = spawn(command, args, { cwd, env: { ...process.env, HOME: cwd }, stdio: ['ignore', 'pipe', 'ignore'] })
    const exited = once(child, 'exit')
    t.teardown(async () => {
      child.kill('SIGTERM')
      await exited
    })
    return child
  }
  const playground = start(process.execPath, [
    program,
    'playground',
    '--stores',
    '1',
    '--pd-port',
    '0',
    '--data-dir',
    "it's here",
    '--set',
    'server.graceful-shutdown-timeout=0',
  ])
  const command = await firstMatch(playground, / store .*--cluster-secret-file/)
  const store = start('/bin/sh', ['-c', `exec ${command} --json`])
  t.match(JSON.parse(await firstMatch(store, /^\{/)), { ready: true, role: 'store' })
  const { out } = await karst(['ctl', 'store', '--json', '--timeout', '60s', '--pd', /--pd (\S+)/.exec(command)![1]!])
  t.match(JSON.parse(out), { stores: [{ state: 'up' }, { state: 'up' }] })
})
