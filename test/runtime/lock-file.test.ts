import { spawn } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { LockFile } from '../../src/runtime/files/lock-file.js'

const inUse = { code: 'dataDirInUse' }

t.test('a folder is locked as long as its owner runs, whatever the file contains', t => {
  const folder = mkdtempSync(join(tmpdir(), 'karst-lock-'))
  t.teardown(() => {
    rmSync(folder, { recursive: true, force: true })
  })
  const path = join(folder, 'LOCK')
  // What an earlier version left, or a process that was killed; its pid may be somebody else's by now.
  writeFileSync(path, `${process.pid} 1\n`)
  const lock = LockFile.take(folder)
  t.equal(readFileSync(path, 'utf8'), `${process.pid}\n`)
  t.throws(() => LockFile.take(folder), { ...inUse, message: new RegExp(`process ${process.pid}\\.`) })
  writeFileSync(path, '')
  t.throws(() => LockFile.take(folder), { ...inUse, message: /another process/ })
  lock.release()
  lock.release()
  LockFile.take(folder).release()
  t.end()
})

t.test('the lock of a killed process is free at once, also while it is a zombie', async t => {
  const folder = mkdtempSync(join(tmpdir(), 'karst-lock-'))
  t.teardown(() => {
    rmSync(folder, { recursive: true, force: true })
  })
  const path = join(folder, 'LOCK')
  const owner = spawn('flock', ['--no-fork', path, 'sh', '-c', 'echo taken; exec sleep 600'], {
    stdio: ['ignore', 'pipe', 'ignore'],
  })
  t.teardown(() => owner.kill('SIGKILL'))
  await new Promise(resolve => owner.stdout.once('data', resolve))
  t.throws(() => LockFile.take(folder), inUse)
  const ended = new Promise(resolve => owner.once('exit', resolve))
  owner.kill('SIGKILL')
  await ended
  LockFile.take(folder).release()
})
