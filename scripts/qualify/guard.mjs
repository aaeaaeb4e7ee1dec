// @ts-check
// Usage: guard.mjs MARK
// Ends a row's processes when standard input closes. The runner holds its other end, so that happens even if the runner gets SIGKILL.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { endMarked } from './processes.mjs'

const [mark] = process.argv.slice(2)
assert.ok(mark, 'usage: guard.mjs MARK')
await once(process.stdin.resume(), 'close')
await endMarked(mark)
