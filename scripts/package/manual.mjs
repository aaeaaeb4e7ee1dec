// @ts-check
// Lists the files of the manual, so that a package has the target of every link.
import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { packageRoot } from '../install/package-root.mjs'

const link = /\]\(([^)\s#]+)|\b(?:src|srcset|href)="([^"#]+)|^\[[^\]]+\]: ([^\s#]+)/gm

/** @returns {string[]} the README, and every file or folder that its links lead to, directly or through other pages */
export function manualFiles() {
  const found = new Set(['README.md'])
  for (const page of found) {
    if (!page.endsWith('.md')) continue
    const prose = readFileSync(join(packageRoot, page), 'utf8').replace(/^ *```[^]*?^ *```$|`[^`\n]*`/gm, '')
    for (const match of prose.matchAll(link)) {
      const target = match[1] ?? match[2] ?? match[3] ?? ''
      if (!/^[a-z]+:/.test(target)) found.add(join(dirname(page), target))
    }
  }
  return [...found]
}
