/** etcdctl against PD's client address. Usage: etcdctl.js PD_ADDRESSES */
import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { waitFor } from '../../src/verify/waiting.js'

const endpoints = `--endpoints=${process.argv[2]}`
const etcdctl = (command: string, input = ''): string =>
  execFileSync('etcdctl', [endpoints, ...command.split(' ')], {
    encoding: 'utf8',
    input,
    stdio: 'pipe',
    timeout: 30_000,
  }).trim()
const revision = (): number =>
  (JSON.parse(etcdctl('get none -w json')) as { header: { revision: number } }).header.revision

/** @returns the first output of a command that keeps running */
async function firstOutput(command: string): Promise<string> {
  const child = spawn('etcdctl', [endpoints, ...command.split(' ')], {
    stdio: ['ignore', 'pipe', 'inherit'],
    timeout: 30_000,
  })
  let output = ''
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    output += text
    if (output.split('\n').length > 2) child.kill('SIGINT')
  })
  await once(child, 'close')
  return output
}

const cases: Record<string, () => unknown> = {
  'put, get by prefix and del': () => {
    for (const key of ['app/a', 'app/b', 'other']) assert.equal(etcdctl(`put ${key} 1`), 'OK')
    assert.equal(etcdctl('get app/ --prefix'), 'app/a\n1\napp/b\n1')
    assert.equal(etcdctl('del app/ --prefix'), '2')
  },
  txn: () => {
    const script = 'value("other") = "1"\n\nput other 2\n\nget other\n\n'
    assert.match(etcdctl('txn', script), /^SUCCESS/)
    assert.match(etcdctl('txn', script), /^FAILURE\s+other\n2$/)
  },
  'a lease expires': async () => {
    const id = etcdctl('lease grant 5').split(' ')[1]
    etcdctl(`put leased 1 --lease=${id}`)
    assert.match(etcdctl(`lease timetolive ${id} --keys`), /attached keys\(\[leased\]\)/)
    await waitFor('the end of the lease', 30_000, () => etcdctl('get leased') === '' || undefined, 500)
  },
  'watch from a revision, and compaction': async () => {
    const before = revision()
    etcdctl('put watched 1')
    assert.match(await firstOutput(`watch watched --rev=${before}`), /^PUT\nwatched\n/)
    etcdctl(`compaction ${revision()}`)
    assert.throws(() => etcdctl(`get watched --rev=${before}`), /required revision has been compacted/)
  },
  'elect and lock': async () => {
    assert.match(await firstOutput('elect leader me'), /^leader\/\w+\nme\n/)
    assert.equal(etcdctl('lock mutex echo held'), 'held')
  },
  'members, status and health': () => {
    assert.match(etcdctl('member list'), /started, pd-1/)
    assert.match(etcdctl('endpoint status'), /true/)
    etcdctl('endpoint health')
  },
}

for (const [name, run] of Object.entries(cases)) {
  await run()
  console.log(`ok - ${name}`)
}
