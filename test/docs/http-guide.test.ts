/** Runs the programs of docs/develop/http.md against a playground, and the commands that the playground prints. */
import { execFile, spawn } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { userInfo } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { promisify } from 'node:util'
import t from 'tap'
import { programPath } from '#package'
import { connect, openTable } from '../../src/client/connect/client-exports.js'
import { folder } from '../cli/kit.js'
import { codeBlocks, read, root } from './markdown.js'

const page = read('docs/develop/http.md')

/** Starts a program that runs until the test ends. @returns its output, up to the first line that matches */
async function outputUntil(last: RegExp, program: string, args: string[], env = process.env): Promise<string> {
  const child = spawn(program, args, { env, stdio: ['ignore', 'pipe', 'ignore'] })
  const closed = new Promise(resolve => child.on('close', resolve))
  t.teardown(() => (child.kill(), closed))
  const lines: string[] = []
  for await (const line of createInterface(child.stdout)) if (lines.push(line) && last.test(line)) break
  child.stdout.resume()
  return lines.join('\n')
}

await t.test('curl, Python, Go and Node share a table, and one of eight programs books the seat', async t => {
  const playground = [programPath, 'playground', '--in-memory', '--stores', '1', '--pd-port', '0']
  const printed = await outputUntil(/^Ctrl-C/, process.execPath, playground)
  const found = (pattern: RegExp): string => pattern.exec(printed)![1]!
  const API = `${found(/HTTP API +(\S+)/)}/v1/keyspaces/DEFAULT`
  const env = { ...process.env, API, TOKEN: found(/Bearer (\S+)'/), PD: found(/--pd (\S+)/), no_proxy: '127.0.0.1' }
  const run = async (program: string, ...args: string[]): Promise<string> =>
    (await promisify(execFile)(program, args, { env, cwd: root })).stdout

  t.match(await run('sh', '-c', printed.match(/^ +curl .*/gm)!.join('\n')), '"value":"world"')
  await run(process.execPath, '--input-type=module', '-e', codeBlocks(page, 'js')[0]!)
  const [readAndWrite, watch] = codeBlocks(page, 'sh')
  t.match(await run('sh', '-c', readAndWrite!), /"sum":"1"[^]*"value":"1".*"rows":\[\{"seat":"7A","guest":null}]/)

  const book = join(folder(t), 'book')
  writeFileSync(`${book}.py`, codeBlocks(page, 'python')[0]!)
  writeFileSync(`${book}.go`, codeBlocks(page, 'go')[0]!)
  // A test has an empty home folder. Without its usual cache, Go takes a minute to compile its standard library.
  const goCache = process.env['GOCACHE'] ?? join(userInfo().homedir, '.cache/go-build')
  await run('env', `GOCACHE=${goCache}`, 'go', 'build', '-o', book, `${book}.go`)
  await using client = await connect(env.PD)
  const seats = await openTable(client, 'seats')
  const inGo = (guest: string): Promise<string> => run(book, guest)
  const inPython = (guest: string): Promise<string> => run('python3', `${book}.py`, guest)
  const free = (): Promise<unknown> => client.transact(txn => seats.update(txn, { seat: '7A' }, { guest: null }))
  for (const program of [inGo, inPython]) {
    t.equal(await program('alone'), 'booked\n')
    await free()
  }
  const outputs = await Promise.all([0, 1, 2, 3, 4, 5, 6, 7].map(at => (at < 4 ? inPython : inGo)(`guest ${at}`)))
  t.strictSame(outputs.toSorted(), ['booked\n', ...Array<string>(7).fill('taken\n')])
  t.equal((await seats.get(client.snapshot(), { seat: '7A' }))?.['guest'], `guest ${outputs.indexOf('booked\n')}`)

  t.match(
    await outputUntil(/^event: position/, 'sh', ['-c', `exec ${watch}`], env),
    '"row":{"seat":"7B","guest":"ada"}',
  )
})
