/**
 * `karst bench --json` without a file. Each benchmark writes its figures to the file in `options.json`, so this gives it a temporary one,
 * and prints that afterwards. As with other commands, standard output then holds one JSON object, also after a failure.
 */
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

export class JsonOutput {
  readonly #folder = mkdtempSync(join(tmpdir(), 'karst-bench-json-'))
  readonly file = join(this.#folder, 'figures.json')

  /** @param failure  why the run did not end normally */
  print(failure: string | undefined): void {
    const figures = existsSync(this.file) ? (JSON.parse(readFileSync(this.file, 'utf8')) as object) : {}
    const error = failure === undefined ? undefined : { code: 'BenchFailed', message: failure }
    process.stdout.write(`${JSON.stringify({ ...figures, error })}\n`)
  }

  close(): void {
    rmSync(this.#folder, { recursive: true, force: true })
  }
}
