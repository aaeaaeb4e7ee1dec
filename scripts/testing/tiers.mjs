// @ts-check
// Decides the tier of a test file from its recorded CPU time, unless its name or test/tiers.txt says otherwise. A new file is in the quick
// tier until its time is recorded, so it always runs somewhere.
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { packageRoot } from '../install/package-root.mjs'

/** @typedef {{ line: string, pattern: RegExp, isQuick: boolean }} Rule */

const costsFile = join(packageRoot, 'test/costs.txt')
/** The most CPU seconds of a file in the quick tier. */
const quickSecondsMax = 1.5

/** @returns {Map<string, number>} the CPU seconds of each recorded file */
export function recordedCosts() {
  const rows = readFileSync(costsFile, 'utf8').matchAll(/^([^#\s]+) (\S+)$/gm)
  return new Map([...rows].map(([, name = '', seconds]) => [name, Number(seconds)]))
}

/** @param {ReadonlyMap<string, number>} costs */
export function recordCosts(costs) {
  const header = '# The CPU seconds of each test file, with its child processes. `npm test -- --all --record` writes this file.\n'
  writeFileSync(costsFile, header + [...costs].map(([name, seconds]) => `${name} ${seconds.toFixed(1)}\n`).sort().join(''))
}

/**
 * @param {string} [text]  in the format of test/tiers.txt
 * @returns {Rule[]}
 */
export function tierRules(text = readFileSync(join(packageRoot, 'test/tiers.txt'), 'utf8')) {
  return text.split('\n').map(line => line.replace(/#.*/, '').trim()).filter(line => line !== '').map(line => {
    const source = line.replace(/^!/, '').replace(/[^\w*]/g, '\\$&').replaceAll('*', '.*')
    return { line, pattern: new RegExp(`^${source}$`), isQuick: line.startsWith('!') }
  })
}

/**
 * @param {string} name  the file's path below test/, without `.test.ts`
 * @param {readonly Rule[]} rules
 * @param {ReadonlyMap<string, number>} costs
 * @returns {'quick' | 'rest' | 'long'}
 */
export function tierOf(name, rules, costs) {
  if (name.endsWith('.long')) return 'long'
  const isQuick = rules.findLast(({ pattern }) => pattern.test(name))?.isQuick ?? (costs.get(name) ?? 0) <= quickSecondsMax
  return isQuick ? 'quick' : 'rest'
}

/** Programs that tests use, and that a machine which can build karst may lack. */
const extraTools = ['apt-get', 'chromium', 'curl', 'dpkg-deb', 'etcd', 'flatc', 'git', 'go', 'micromamba', 'openssl', 'promtool', 'ssh',
  'systemd-analyze']

/**
 * Writes a stand-in for each of those programs. A developer's machine has most of them, so nobody would notice that a quick test needs one.
 * The stand-in records its call, because a test that merely skips its assertions without the program would hide the loss.
 * @param {string} folder  comes first in the tests' PATH
 * @param {string} record  the file to which a stand-in appends its name
 */
export function hideExtraTools(folder, record) {
  for (const tool of extraTools) writeFileSync(join(folder, tool), `#!/bin/sh\necho ${tool} >>'${record}'\nexit 127\n`, { mode: 0o755 })
}
