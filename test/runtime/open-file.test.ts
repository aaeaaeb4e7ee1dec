import { spawnSync } from 'node:child_process'
import t from 'tap'

const url = new URL('../../src/runtime/files/open-file.js', import.meta.url).href
const run = (body: string) =>
  spawnSync(
    process.execPath,
    [
      '--expose-gc',
      '--input-type=module',
      '--eval',
      `import { setTimeout } from 'node:timers/promises'
      import { openFile } from ${JSON.stringify(url)}
      const collect = async () => { for (let round = 0; round < 3; round++) { await setTimeout(10); gc() } }
      ${body}`,
    ],
    { encoding: 'utf8' },
  )

t.test('a file that is never closed does not end the process', async t => {
  t.has(run('await openFile(process.execPath).then(() => {}); await collect()'), { status: 0, stderr: '' })
})

t.test('a closed file is released', async t => {
  const body = `const file = new WeakRef(await openFile(process.execPath))
    await file.deref().close(); await collect(); console.log(file.deref() === undefined)`
  t.equal(run(body).stdout, 'true\n')
})
