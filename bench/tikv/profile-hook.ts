/**
 * Loaded with `--import` into the servers of `karst bench --profile`, so it works for any checkout. One SIGWINCH starts V8's CPU
 * profiler on the main thread, and the next writes the profile to a file. loop-profile.ts sends both.
 */
import { renameSync, writeFileSync } from 'node:fs'
import { Session } from 'node:inspector'
import { join } from 'node:path'
import { isMainThread } from 'node:worker_threads'

const folder = process.env['KARST_BENCH_PROFILES']
let session: Session | undefined

function toggle(path: string): void {
  if (session === undefined) {
    session = new Session()
    session.connect()
    session.post('Profiler.enable')
    session.post('Profiler.start')
    writeFileSync(`${path}.running`, '')
    return
  }
  session.post('Profiler.stop', (error, result) => {
    if (error) throw error
    writeFileSync(`${path}.running`, JSON.stringify(result.profile))
    renameSync(`${path}.running`, path)
  })
  session.disconnect()
  session = undefined
}

if (isMainThread && folder !== undefined)
  process.on('SIGWINCH', () => toggle(join(folder, `${process.pid}.cpuprofile`)))
