/** The folder of results, and the pages that are written from it. A file appears whole or not at all. */
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { drawChart, type ChartData } from './chart.js'
import type { Figure } from './list.js'
import { blockOf, settingsOf, settingsPlaceOf, withBlock, type Result, type Setting } from './page.js'

function replaceFile(path: string, text: string): void {
  writeFileSync(`${path}.new`, text, { flush: true })
  renameSync(`${path}.new`, path)
}

export class Results {
  readonly folder: string

  /** @param root  the clone, which has the pages */
  constructor(
    readonly root: string,
    readonly setting: Setting,
  ) {
    const { commit, node, rocksdb } = setting
    this.folder = join(root, 'karst-data/figures', `${commit}-node-${node}-rocksdb-${rocksdb}`)
  }

  /** @returns undefined unless the figure was measured with its present command */
  find(figure: Figure): Result | undefined {
    const path = this.#pathOf(figure)
    const result = existsSync(path) ? (JSON.parse(readFileSync(path, 'utf8')) as Result) : undefined
    return isDeepStrictEqual(result?.args, figure.args) ? result : undefined
  }

  /**
   * A benchmark also writes its file when it fails or is interrupted, so that file is only a draft. It is kept for inspection.
   * @param run  runs the command with this `--json` file, and rejects unless it succeeds
   */
  async measure(figure: Figure, run: (jsonPath: string) => Promise<void>): Promise<Result> {
    const draft = join(this.folder, `${figure.name}.draft.json`)
    mkdirSync(this.folder, { recursive: true })
    rmSync(draft, { force: true })
    await run(draft)
    const result = { ...(JSON.parse(readFileSync(draft, 'utf8')) as object), setting: this.setting, args: figure.args }
    replaceFile(this.#pathOf(figure), `${JSON.stringify(result, undefined, 1)}\n`)
    rmSync(draft)
    return result
  }

  publish(figure: Figure, result: Result): void {
    const blocks = [
      [figure, blockOf(figure, result)],
      [settingsPlaceOf(figure), settingsOf(result)],
    ] as const
    const pages = blocks
      .filter(([, block]) => block !== '')
      .map(([place, block]) => {
        const path = join(this.root, place.page)
        return { path, text: withBlock(readFileSync(path, 'utf8'), place, block) }
      })
    if (figure.chart !== undefined) replaceFile(join(this.root, figure.chart), drawChart(result as Result & ChartData))
    for (const { path, text } of pages) replaceFile(path, text)
  }

  #pathOf({ name }: Figure): string {
    return join(this.folder, `${name}.json`)
  }
}
