import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { packageRoot } from '#package'

/** The S3 permissions that a page of the docs lists for a task: those of the command, and those of the stores. */
export function documentedPermissions(
  page: string,
  task: string,
): { readonly command: string[]; readonly stores: string[] } {
  const lines = readFileSync(join(packageRoot, 'docs', page), 'utf8').split('\n')
  const row = lines.find(line => line.startsWith(`| ${task} |`) && line.includes('`s3:'))
  assert.ok(row !== undefined, `docs/${page} lists no permissions for ${task}`)
  const [command = [], stores = []] = row
    .split('|')
    .slice(2)
    .map(cell => [...(cell.match(/s3:\w+/g) ?? [])])
  return { command, stores }
}
