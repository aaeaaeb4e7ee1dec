/** Runs one stage of test/security/encryption/faults.test.ts, and prints the number of each row that is durable. */
import { writeSync } from 'node:fs'
import type { EncryptionSettings } from '../../../src/config/encryption-fields.js'
import { addRow, openFolder, rewrite } from './kit.js'

const [folder, json] = process.argv.slice(2)
const [settings, reloaded] = JSON.parse(json!) as readonly EncryptionSettings[]
const storage = await openFolder(folder!, settings)
const add = async (): Promise<void> => {
  writeSync(1, `${await addRow(storage)}\n`)
}
await add()
if (reloaded !== undefined) {
  await storage.encryption!.run({ action: 'rotate' })
  await storage.encryption!.follow(reloaded)
}
await rewrite(storage)
await add()
await storage.close()
