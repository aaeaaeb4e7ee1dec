import type { Test } from 'tap'
import { realTime } from '../../src/common/real-time.js'

/**
 * Sets this process's wall clock until the test ends. Leases, GC barriers and certificates in a recording expire, so a test that needs
 * them runs at the time of the recording, whatever the year is.
 */
export function setClock(t: Test, atMs: number): void {
  const now = Date.now
  const offsetMs = atMs - Date.now()
  Date.now = realTime.wallMs = () => now() + offsetMs
  t.teardown(() => {
    Date.now = realTime.wallMs = now
  })
}
