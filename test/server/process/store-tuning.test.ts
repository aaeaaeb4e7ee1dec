import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import t from 'tap'

const module = new URL('../../../src/server/process/store-tuning.js', import.meta.url).href

/** Whether the call changes a flag of V8. The version tag of its code cache is a hash that includes the flags. */
async function changesFlags(argument: string, ...nodeFlags: readonly string[]): Promise<boolean> {
  const program = `
    import { cachedDataVersionTag } from 'node:v8'
    import { tuneStoreProcess } from ${JSON.stringify(module)}
    const before = cachedDataVersionTag()
    tuneStoreProcess(${argument})
    console.log(cachedDataVersionTag() !== before)`
  const args = [...nodeFlags, '--input-type=module', '-e', program]
  const { stdout, stderr } = await promisify(execFile)(process.execPath, args)
  if (stderr !== '') throw new Error(stderr)
  return JSON.parse(stdout) as boolean
}

t.test("a store sets its heap's growth, unless the setting is 0 or Node's command line sets it", async t => {
  t.same(await Promise.all([changesFlags(''), changesFlags('0'), changesFlags('', '--heap-growing-percent=30')]), [
    true,
    false,
    false,
  ])
})
