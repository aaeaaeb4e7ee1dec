// `karst bench shape` on its smallest stores.
import { execFileSync, spawn, type ChildProcessWithoutNullStreams } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import type { RowResult } from '../../bench/shape/bounds.js'
import { shapeMibMin, shapeRows } from '../../bench/shape/rows.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { folder, isRunning, program } from '../cli/kit.js'

interface Started {
  readonly child: ChildProcessWithoutNullStreams
  readonly output: () => string
  readonly exitCode: Promise<unknown>
}

function start(dir: string, ...args: string[]): Started {
  const child = spawn(process.execPath, [
    program,
    'bench',
    'shape',
    '--mib',
    String(shapeMibMin),
    '--dir',
    dir,
    ...args,
  ])
  let output = ''
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk: Buffer) => (output += chunk.toString()))
  return { child, output: () => output, exitCode: once(child, 'close').then(([code]) => code as unknown) }
}

t.test('every row is valid and within its bounds', async t => {
  const dir = folder(t)
  const { output, exitCode } = start(dir, '--json', join(dir, 'shape.json'))
  t.equal(await exitCode, 0, output())
  const { rows } = JSON.parse(readFileSync(join(dir, 'shape.json'), 'utf8')) as { rows: RowResult[] }
  t.same(
    rows.map(({ name }) => name),
    shapeRows.map(({ name }) => name),
  )
  for (const { name, full } of rows) t.ok(name === 'idle' || full.cost!.tablesWritten > 0, `${name} wrote tables`)
  t.same(
    rows.slice(0, 2).map(({ tenth, full }) => [tenth.shape.levels, full.shape.levels]),
    [
      [1, 1],
      [3, 4],
    ],
  )
  t.same(readdirSync(dir), ['shape.json'])
})

for (const [signal, step] of [
  ['SIGINT', 'loading the lowest level'],
  ['SIGTERM', ' import\n'],
] as const) {
  t.test(`${signal} leaves no process and no data`, async t => {
    const dir = folder(t)
    const { child, output, exitCode } = start(dir)
    await waitFor(step, 5 * patienceMs, () => output().includes(step) || undefined)
    const children = execFileSync('ps', ['-o', 'pid=', '--ppid', String(child.pid)], { encoding: 'utf8' })
      .trim()
      .split('\n')
      .map(Number)
    child.kill(signal)
    t.equal(await exitCode, 130, output())
    t.ok(children.length >= 2)
    await waitFor('the processes have exited', patienceMs, () => !children.some(isRunning) || undefined)
    t.same(readdirSync(dir), [])
  })
}
