/** The folder of one store, as its node sees it. */
import { existsSync, readdirSync } from 'node:fs'
import { rm, rmdir } from 'node:fs/promises'
import { join } from 'node:path'
import * as v from 'valibot'
import { parseJsonAs, type JsonOf } from '../common/encoding/json-shape.js'
import { accessMarkerName, folderNames, keysFileName, runMarkerName } from '../runtime/files/data-folder.js'
import { refuseNewerIdentity, storeFormatMax } from '../runtime/files/data-version.js'
import { readFileIfThere } from '../runtime/files/files.js'
import { LockFile } from '../runtime/files/lock-file.js'
import { StartupError } from '../runtime/process/startup-error.js'
import { recordFile } from './record.js'

const [identityFile, ...dataEntries] = folderNames.store
/** What a store writes beside its data. */
const otherEntries = ['online-config.json', 'space_placeholder_file', keysFileName, runMarkerName, accessMarkerName]

const folderIdentity = v.object({ clusterId: v.string(), storeId: v.number() })
export type FolderIdentity = JsonOf<typeof folderIdentity>

/** @returns undefined if the folder has no STORE.json @throws StartupError */
export function identityIn(folder: string): FolderIdentity | undefined {
  const path = join(folder, identityFile)
  const text = readFileIfThere(path)
  if (text === undefined) return undefined
  refuseNewerIdentity(text, path, storeFormatMax)
  const parsed = parseJsonAs(folderIdentity, text)
  if (parsed.ok) return { clusterId: parsed.value.clusterId, storeId: parsed.value.storeId }
  throw new StartupError(
    'dataDirDamaged',
    `${path} is damaged: ${parsed.error}. Delete it: the store restores it from its Raft log`,
  )
}

/** Whether a folder holds a store's data. STORE.json may be missing, because a store restores it from its Raft log. */
export const hasStoreData = (folder: string): boolean =>
  existsSync(join(folder, identityFile)) ||
  ['raft', 'db'].every(
    part => existsSync(join(folder, part)) && readdirSync(join(folder, part)).some(name => name !== 'lost+found'),
  )

/** @param storeId  0: the store is not known to have registered, so its folder may be empty */
export const isMissing = (folder: string, storeId: number): boolean =>
  storeId === 0 ? !existsSync(folder) : !hasStoreData(folder)

export function missingText(folder: string, storeId: number): string {
  if (storeId === 0)
    return `the folder ${folder} of a new store is missing. Mount its disk, or create the folder if it never held data`
  return (
    `the data of store ${storeId} is missing from ${folder}. Mount its disk, and pass every --data-dir of this node. If the data is ` +
    `lost, run \`karst ctl store offline ${storeId}\`: the node then continues without that store. If this host is a ` +
    `clone of the store's, delete ${recordFile} in each --data-dir instead`
  )
}

/** For a recorded store that another host runs. */
export const runsElsewhereText = (storeId: number, address: string): string =>
  `store ${storeId} is running at ${address}, so this node's ${recordFile} is a copy of another node's. Leave that store in the ` +
  `cluster. To start a new node here, delete ${recordFile} in each --data-dir, and the copied store folders`

/** For a store whose disk is missing or has failed. */
export const lostText = (storeId: number): string =>
  `the store starts when its disk is back. If its data is lost, run \`karst ctl store offline ${storeId}\``

/** Keeps a recorded store from starting as a new one, or on another's data. @throws StartupError */
export function checkStoreFolder(folder: string, storeId: number): void {
  if (isMissing(folder, storeId)) throw new StartupError('dataDirMissing', missingText(folder, storeId))
  const found = identityIn(folder)?.storeId ?? storeId
  if (storeId === 0 || found === storeId) return
  throw new StartupError(
    'dataDirForeign',
    `${folder} holds store ${found}, but this node has store ${storeId} there. Put each store's ` +
      'folder back where it was',
  )
}

/**
 * Deletes a store's own files, and its folder unless that is the data directory. It can be repeated after a crash.
 * @throws if the folder is in use, or holds another store
 */
export async function deleteStoreFolder(folder: string, expected: FolderIdentity, isDataDir: boolean): Promise<void> {
  if (!existsSync(folder)) return
  const lock = LockFile.take(folder)
  try {
    const found = identityIn(folder)
    // STORE.json is deleted last, so data without it is not this store's.
    const isOwn =
      found === undefined
        ? !hasStoreData(folder)
        : found.storeId === expected.storeId && found.clusterId === expected.clusterId
    if (!isOwn) throw new Error(`it does not hold store ${expected.storeId}`)
    const entries = isDataDir
      ? [...dataEntries, ...otherEntries]
      : readdirSync(folder).filter(name => ![identityFile, 'LOCK', 'lost+found'].includes(name))
    for (const name of [...entries, identityFile, 'LOCK'])
      await rm(join(folder, name), { recursive: true, force: true })
  } finally {
    lock.release()
  }
  if (!isDataDir) await rmdir(folder)
}

/** A store writes STORE.json before it registers with PD. */
export const mayHaveRegistered = (folder: string): boolean => existsSync(join(folder, identityFile))

/** Empties the folder of a new store that never registered. */
export async function clearStoreFolder(folder: string): Promise<void> {
  for (const name of [...dataEntries, ...otherEntries, 'LOCK'])
    await rm(join(folder, name), { recursive: true, force: true })
}
