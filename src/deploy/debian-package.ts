import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { basename, resolve } from 'node:path'
import { isCode } from '../runtime/files/files.js'
import { usageError } from '../runtime/process/command-error.js'
import type { DebianPackage } from './scripts.js'

/** A package's name, version and architecture. On a machine without dpkg they come from the file's name. */
function fieldsOf(path: string): string[] {
  try {
    const format = '${Package} ${Version} ${Architecture}'
    return execFileSync('dpkg-deb', ['--show', '--showformat', format, path], {
      encoding: 'utf8',
      stdio: 'pipe',
    }).split(' ')
  } catch (error) {
    return isCode(error, 'ENOENT') ? basename(path, '.deb').split('_') : []
  }
}

/** @throws CommandError */
export function readPackage(given: string): DebianPackage {
  const path = resolve(given)
  let sha256: string
  try {
    sha256 = createHash('sha256').update(readFileSync(path)).digest('hex')
  } catch (error) {
    throw usageError(`cannot read the package: ${(error as Error).message}`)
  }
  const [name, version = '', architecture = ''] = fieldsOf(path)
  if (name !== 'karst' || !/^\d[\w.+~-]*$/.test(version) || architecture === '')
    throw usageError(
      `${given} is not a Debian package of karst. \`npm run pack:deb\` builds one, such as karst_0.9.0-1_amd64.deb`,
    )
  return { path, version, architecture, sha256 }
}
