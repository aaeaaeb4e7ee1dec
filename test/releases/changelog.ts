/** The checks that compare this tree with the previous release allow a difference that CHANGELOG.md names. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { packageRoot } from '#package'

/** @returns the text of each code span in the section of that version */
function codeSpansOf(changelog: string, version: string): string[] {
  const section = changelog.split(/^## /m).find(text => text.split(/\s/, 1)[0] === version) ?? ''
  return [...section.matchAll(/`([^`]+)`/g)].map(([, span]) => span!.replace(/\s+/g, ' '))
}

/** The code spans of this version's section. */
export function changelogSpans(): string[] {
  const path = join(packageRoot, 'CHANGELOG.md')
  const { version } = JSON.parse(readFileSync(join(packageRoot, 'package.json'), 'utf8')) as { version: string }
  return codeSpansOf(readFileSync(path, 'utf8'), version)
}

/** Whether a span is the command with that argument, as in `npm run compat -- programs NAME`. */
export const namesRun = (spans: readonly string[], command: string, name: string): boolean =>
  spans.some(span => span.startsWith(`${command} `) && span.substring(command.length).split(' ').includes(name))
