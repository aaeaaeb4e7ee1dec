// @ts-check
// Decides the tier of a test file. A file is in the quick tier unless its name or test/tiers.txt says otherwise, so a new file always runs
// somewhere, and moving a file between tiers changes one line and renames nothing.
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { packageRoot } from '../install/package-root.mjs'

/** @typedef {{ line: string, pattern: RegExp, isQuick: boolean }} Rule */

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
 * @returns {'quick' | 'rest' | 'long'}
 */
export function tierOf(name, rules) {
  if (name.endsWith('.long')) return 'long'
  return rules.findLast(({ pattern }) => pattern.test(name))?.isQuick === false ? 'rest' : 'quick'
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
