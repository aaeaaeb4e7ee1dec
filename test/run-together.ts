/** Runs the given test files one after the other in this process, so that they share loaded modules and compiled code. */
import { basename } from 'node:path'
import { pathToFileURL } from 'node:url'
import t from 'tap'

for (const file of process.argv.slice(2).filter(word => !word.startsWith('--'))) {
  const before = t.counts.total
  await import(pathToFileURL(file).href)
  // Subtests run in order, so this one waits for those of the file.
  await t.test(basename(file), async check => { check.ok(t.counts.total > before, 'the file ran tests') })
}
