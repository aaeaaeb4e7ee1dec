// @ts-check
// Usage: npm run bench:first-put [-- --warm-cache]
// Measures `git clone` of the last commit, `npm start` and the first `karst kv put`, with an empty npm cache unless --warm-cache is given.
// The system packages have to be installed already. The exit status is 1 if the wall time exceeds the budget.
import { execFileSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { availableParallelism, loadavg, tmpdir } from 'node:os'
import { join } from 'node:path'
import { packageRoot } from '../install/package-root.mjs'
import { runScript } from '../install/steps.mjs'
import { withPlayground } from './playground.mjs'

const budgetSeconds = 45

/** User and system time of all child processes that have exited: fields 16 and 17 of proc_pid_stat(5), in hundredths of a second. */
function childCpuSeconds() {
  const fields = readFileSync('/proc/self/stat', 'utf8').replace(/^.*\) /, '').split(' ')
  return (Number(fields[13]) + Number(fields[14])) / 100
}

await runScript(async () => {
  const folder = mkdtempSync(join(tmpdir(), 'karst-first-put-'))
  process.on('exit', () => { rmSync(folder, { recursive: true, force: true, maxRetries: 3 }) })
  const isWarm = process.argv.includes('--warm-cache')
  const env = {
    ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^npm_/i.test(name))),
    ...(!isWarm && { npm_config_cache: join(folder, 'npm-cache') }),
  }
  const [cwd, load, startedMs] = [join(folder, 'karst'), loadavg()[0] ?? 0, performance.now()]
  execFileSync('git', ['clone', '--quiet', packageRoot, cwd])
  const seconds = await withPlayground(['npm', 'start', '--silent', '--'], { cwd, env }, async ({ endpoints }) => {
    execFileSync('./bin/karst.mjs', ['kv', 'put', 'hello', 'world', '--pd', endpoints.join(',')], { cwd, env })
    return (performance.now() - startedMs) / 1_000
  })
  console.log(`clone to first put: ${seconds.toFixed(1)} s (budget ${budgetSeconds} s), ${childCpuSeconds().toFixed(1)} s of CPU; `
    + `${availableParallelism()} cores, load ${load.toFixed(1)} at the start, ${isWarm ? 'warm' : 'empty'} npm cache, Node ${process.versions.node}`)
  if (seconds > budgetSeconds) process.exitCode = 1
})
