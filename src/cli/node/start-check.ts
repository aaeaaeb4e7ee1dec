/** `--start-check`: tries what a start needs from the host. It writes nothing and takes no lock, so the server may be running. */
import { accessSync, constants, existsSync, readdirSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { ignore } from '../../common/assert.js'
import { encryptionSettings } from '../../config/encryption-fields.js'
import type { ConfigMistake, ConfigValues } from '../../config/load.js'
import { DataKeys } from '../../security/encryption/data-keys.js'
import { readSecretFile } from '../../security/cluster-secret.js'
import { slotPattern } from '../../supervisor/record.js'
import { StartupError } from '../../runtime/process/startup-error.js'

const { R_OK, W_OK, X_OK } = constants
const codeOf = (error: unknown): string | undefined => (error as NodeJS.ErrnoException).code

/** Throws unless this process can write the file, or create it with its folders. */
function checkWritable(path: string, mode = W_OK): void {
  try {
    accessSync(path, mode)
  } catch (error) {
    if (codeOf(error) !== 'ENOENT') throw error
    checkWritable(dirname(path), W_OK | X_OK)
  }
}

const hasKey = (values: ConfigValues, key: string): boolean => values.schema.fields.some(field => field.key === key)

function dataDirsOf(values: ConfigValues): { isNode: boolean; dataKey: string; dataDirs: readonly string[] } {
  const isNode = hasKey(values, 'node.stores')
  const dataKey = hasKey(values, 'data-dir') ? 'data-dir' : 'storage.data-dir'
  return { isNode, dataKey, dataDirs: isNode ? values.list(dataKey) : [values.text(dataKey)] }
}

const foldersIn = (dataDir: string, isNode: boolean): string[] => [
  dataDir,
  ...(isNode ? readdirSync(dataDir).filter(name => slotPattern.test(name)) : []).map(name => join(dataDir, name)),
]

/** The folders that may hold a store or a PD member, as far as this user can read them. */
export function dataFoldersOf(values: ConfigValues): string[] {
  const { isNode, dataDirs } = dataDirsOf(values)
  return dataDirs.flatMap(dataDir => {
    try {
      return foldersIn(dataDir, isNode)
    } catch (error) {
      ignore(error, '--start-check reports a folder that cannot be used')
      return []
    }
  })
}

/** @returns what would keep the server from starting */
export async function startMistakes(values: ConfigValues): Promise<ConfigMistake[]> {
  const mistakes = new Map<string, ConfigMistake>()
  const attempt = async (where: string, run: () => unknown, isTolerated = (_code?: string) => false): Promise<void> => {
    try {
      await run()
    } catch (error) {
      if (!(error instanceof StartupError) && isTolerated(codeOf(error))) return
      const text = `${error instanceof StartupError ? '' : `${where} cannot be used: `}${(error as Error).message}`
      mistakes.set(text, { where, text })
    }
  }
  for (const [key, name] of [
    ['security.cluster-secret-file', 'the cluster secret'],
    ['security.status-token-file', 'the status token'],
  ] as const)
    if (hasKey(values, key) && values.text(key) !== '') await attempt(key, () => readSecretFile(values.text(key), name))

  const { isNode, dataKey, dataDirs } = dataDirsOf(values)
  const folders: string[] = []
  for (const dataDir of dataDirs) {
    const open = (): void => {
      accessSync(dataDir, R_OK | W_OK | X_OK)
      folders.push(...foldersIn(dataDir, isNode))
    }
    // The start creates a missing folder, and a node starts without a disk that has failed.
    await attempt(dataKey, open, code => code === 'ENOENT' || (isNode && dataDirs.length > 1 && code !== 'EACCES'))
  }

  const logFile = values.text('log.file.filename')
  const isInNewFolder = dataDirs.some(path => !existsSync(path) && resolve(logFile).startsWith(`${resolve(path)}/`))
  if (logFile !== '' && !isInNewFolder) await attempt('log.file.filename', () => checkWritable(resolve(logFile)))

  await attempt('security.encryption', () => DataKeys.check(folders, encryptionSettings(values)))
  return [...mistakes.values()]
}
