/** The `js` blocks of a page form one program. It must exit by itself, and print exactly the lines that its `// →` comments state. */
import { execFile } from 'node:child_process'
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import t from 'tap'
import { folder } from '../cli/kit.js'
import { codeBlocks, read, root } from './markdown.js'

/** Only ends an example that hangs. */
const exampleMsMax = 180_000
/** An example ends before optimized code or a collection of young objects would pay off. */
const nodeFlags = ['--no-opt', '--min-semi-space-size=16']

/** @param pdAddress  replaces the address of `npm start` in the examples */
export function testExamplesOf(page: string, pdAddress?: string): void {
  t.test(`the examples of ${page} run to their end`, async t => {
    const text = read(page)
    t.same(
      [...codeBlocks(text, 'ts'), ...codeBlocks(text, '')],
      [],
      'no example is left out because of its language tag',
    )
    const program = codeBlocks(text, 'js').join('\n')
    const expected = [...program.matchAll(/\/\/ → (.*)$/gm)].map(match => match[1])
    t.ok(expected.length > 0, 'the page states its output')

    const project = folder(t)
    mkdirSync(join(project, 'node_modules'))
    symlinkSync(root, join(project, 'node_modules/karst'))
    symlinkSync(join(root, 'node_modules/zod'), join(project, 'node_modules/zod'))
    writeFileSync(join(project, 'example.mjs'), pdAddress ? program.replaceAll('127.0.0.1:2379', pdAddress) : program)
    const { stdout } = await promisify(execFile)(process.execPath, [...nodeFlags, 'example.mjs'], {
      cwd: project,
      timeout: exampleMsMax,
      env: { ...process.env, FORCE_COLOR: '0' },
    })
    t.same(stdout.trimEnd().split('\n'), expected)
  })
}
