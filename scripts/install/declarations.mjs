// @ts-check
// Writes the declaration files of the public entry points.
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { entryPoints, packageRoot } from './package-root.mjs'
import { run, withProgress } from './steps.mjs'

export const declarationsFolder = join(packageRoot, 'dist/types')

/** Types are checked by `npm run check`, not here. */
export function buildDeclarations() {
  return withProgress('writing declaration files', async () => {
    rmSync(declarationsFolder, { recursive: true, force: true })
    mkdirSync(declarationsFolder, { recursive: true })
    const project = join(packageRoot, 'dist/tsconfig.types.json')
    writeFileSync(project, JSON.stringify({
      extends: '../tsconfig.json', include: [], files: [entryPoints.index, entryPoints.sim].map(entry => `../${entry}.ts`),
      compilerOptions: {
        noEmit: false, noCheck: true, incremental: false, tsBuildInfoFile: null, declaration: true, emitDeclarationOnly: true,
        rootDir: '..', outDir: 'types',
      },
    }))
    await run('tsc', process.execPath, [createRequire(import.meta.url).resolve('typescript/bin/tsc'), '-p', project], packageRoot)
  })
}
