// @ts-check
// Usage: node two-tenants.mjs KARST [PD]
// Checks an installed `karst api` with two tenants on one server. Without PD, it starts a playground.
// The checks of the packages copy this file into their systems and run it on the package's Node, so it imports nothing of karst.
import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'

const [karst = 'karst', givenPd] = process.argv.slice(2)
const cwd = mkdtempSync(join(tmpdir(), 'karst-tenants-'))
process.on('exit', () => { rmSync(cwd, { recursive: true, force: true }) })

/** @param {...string} args */
const run = (...args) => execFileSync(karst, args, { cwd, encoding: 'utf8' })

/** @param {...string} args @returns the server's first line, and a function that stops it and requires a clean exit */
async function serve(...args) {
  const child = spawn(karst, [...args, '--json'], { cwd, stdio: ['ignore', 'pipe', 'inherit'] })
  process.on('exit', () => child.kill())
  const exited = once(child, 'exit')
  const first = await createInterface(child.stdout)[Symbol.asyncIterator]().next()
  assert.ok(!first.done, `karst ${args[0]} did not start`)
  /** @type {{ url: string, endpoints: string[] }} */
  const ready = JSON.parse(first.value)
  const stop = async () => {
    child.kill()
    assert.deepEqual(await exited, [0, null])
  }
  return { ...ready, stop }
}

const playground = givenPd === undefined ? await serve('playground', '--in-memory', '--stores', '1', '--pd-port', '0') : undefined
const pd = ['--pd', givenPd ?? String(playground?.endpoints)]

writeFileSync(join(cwd, 'notes.json'), JSON.stringify({ columns: { id: 'integer', text: 'text' }, primaryKey: ['id'] }))
writeFileSync(join(cwd, 'notes.csv'), 'id,text\n1,empty\n')
const tenants = ['shop', 'mail'].map(name => {
  run('ctl', 'keyspace', 'create', name, ...pd)
  run('table', 'import', 'notes', 'notes.csv', '--create', 'notes.json', '--keyspace', name, ...pd)
  /** @type {{ token: string, sha256: string }} */
  const { token, sha256 } = JSON.parse(run('api', '--new-token', '--json'))
  appendFileSync(join(cwd, 'access.toml'), `[${name}]\ntoken-sha256 = ["${sha256}"]\nread-write = ["${name}"]\n`)
  return { name, token }
})
const api = await serve('api', '--access-file', 'access.toml', '--addr', '127.0.0.1:0', ...pd)

/** @param {string} token @param {string} path @param {object} body @returns {Promise<string>} the status and the body */
async function post(token, path, body) {
  const headers = { Authorization: `Bearer ${token}` }
  const response = await fetch(`${api.url}/v1/keyspaces/${path}`, { method: 'POST', headers, body: JSON.stringify(body) })
  return `${response.status} ${await response.text()}`
}

const row = { table: 'notes', key: { id: 1 } }
for (const owner of tenants) {
  for (const { name, token } of tenants) {
    const reply = await post(token, `${owner.name}/write`, { writes: [{ type: 'update', ...row, set: { text: name } }] })
    assert.match(reply, name === owner.name ? /^200 / : /^403 .*"PermissionDenied"/)
  }
}
for (const owner of tenants) {
  for (const { name, token } of tenants) {
    const reply = await post(token, `${owner.name}/read`, { reads: [{ type: 'row', ...row }] })
    assert.match(reply, name === owner.name ? new RegExp(`^200 .*"row":\\{"id":1,"text":"${name}"\\}`) : /^403 .*"PermissionDenied"/)
  }
}
await api.stop()
await playground?.stop()
console.log("karst api serves two tenants, and neither can read or write the other's row")
