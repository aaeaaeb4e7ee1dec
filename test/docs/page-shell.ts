/**
 * Runs the manual's shell commands as a reader would: block by block in one bash, which goes on after a failed command. A test names a
 * block by its page and heading, so it runs whatever the page says today. Only the example addresses, paths and times are replaced.
 */
import { spawn, type ChildProcessWithoutNullStreams } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { programPath } from '#package'
import { isolation } from '../backup/s3-server.js'
import { codeBlocks, codeSpans, read } from './markdown.js'

const blockMsMax = 600_000
/** An example's host, or a default port. Commands with one would reach something that the test has not started. */
const foreignAddress = /\b10\.\d+\.\d+\.\d+|\b(NEW|OLD)\b|:(2379|8300)\b|--port 4000\b/

/** The text under each heading, without its subsections. The page's title has the text before the first section. */
function sectionsOf(page: string): Map<string, string> {
  const parts = read(`docs/${page}`).split(/^#+ (.*)\n/m)
  return new Map(parts.flatMap((heading, at) => (at % 2 === 1 ? [[heading, parts[at + 1]!] as const] : [])))
}

function sectionOf(page: string, heading: string): string {
  const section = sectionsOf(page).get(heading)
  if (section === undefined) throw new Error(`${page} has no section "${heading}"`)
  return section
}

export interface PageShellOptions {
  /** A new folder, in which the commands run. */
  readonly folder: string
  /** For the `karst` commands without `--pd`. */
  readonly pd: string
  /** What stands for each example in the pages' commands. */
  readonly names: Readonly<Record<string, string>>
  /** Paths of other programs than `karst`, by name. */
  readonly programs?: Readonly<Record<string, string>>
  readonly environment?: Readonly<Record<string, string>>
}

export class PageShell {
  readonly #options: PageShellOptions
  readonly #bash: ChildProcessWithoutNullStreams
  readonly #done = new Set<string>()
  /** Also ends the programs that a block has left in the background. */
  readonly close = (): void => {
    process.off('exit', this.close)
    if (this.#bash.exitCode === null && !this.#bash.stdin.destroyed) process.kill(-this.#bash.pid!, 'SIGKILL')
    this.#bash.stdin.destroy()
  }

  constructor(options: PageShellOptions) {
    const { folder, pd, programs = {}, environment } = (this.#options = options)
    const bin = join(folder, 'bin')
    mkdirSync(bin, { recursive: true })
    for (const [name, path] of Object.entries(programs)) symlinkSync(path, join(bin, name))
    const env = { PATH: `${bin}:${process.env['PATH']!}`, HOME: folder, TMPDIR: folder, ...isolation, ...environment }
    this.#bash = spawn('bash', ['--noprofile', '--norc'], { cwd: folder, env, detached: true })
    process.on('exit', this.close)
    this.#bash.stdin.write(`set -E -o pipefail; trap 'echo "$BASH_COMMAND" >> "$HOME/failed"' ERR
      karst() {
        case " $* " in *' --pd '* | ' backup list '* | ' backup verify '* | ' backup prune '*) ;; *) set -- "$@" --pd '${pd}' ;; esac
        '${process.execPath}' '${programPath}' "$@"
      }\n`)
  }

  /** Runs one `sh` block of a section. @param names  more examples to replace @returns its output @throws if a command fails */
  block(page: string, heading: string, index = 0, names: PageShellOptions['names'] = {}): Promise<string> {
    const text = codeBlocks(sectionOf(page, heading), 'sh')[index]
    if (text === undefined) throw new Error(`"${heading}" in ${page} has no block ${index}`)
    this.#done.add(`${page}: ${heading}: ${index}`)
    return this.run(text, names)
  }

  /** The first text in code font of a section that starts with these words. */
  static span(page: string, heading: string, start: string): string {
    const text = codeSpans(sectionOf(page, heading)).find(span => span.startsWith(start))
    if (text === undefined) throw new Error(`"${heading}" in ${page} does not have \`${start}\``)
    return text
  }

  /** The blocks of a page that have not been run, outside the sections that another test runs. */
  omitted(page: string, elsewhere: readonly string[] = []): string[] {
    return [...sectionsOf(page)]
      .filter(([heading]) => !elsewhere.includes(heading))
      .flatMap(([heading, text]) => codeBlocks(text, 'sh').map((_, index) => `${page}: ${heading}: ${index}`))
      .filter(name => !this.#done.has(name))
  }

  async run(commands: string, more: PageShellOptions['names'] = {}): Promise<string> {
    const { folder } = this.#options
    const names = { ...this.#options.names, ...more }
    const examples = Object.keys(names).sort((left, right) => right.length - left.length)
    const pattern = new RegExp(examples.map(text => text.replace(/[^\w ]/g, '\\$&')).join('|') || '$^', 'g')
    const text = commands.replace(pattern, example => names[example] ?? example)
    if (foreignAddress.test(text)) throw new Error(`an example address was not replaced:\n${text}`)
    writeFileSync(join(folder, 'block.sh'), text)
    writeFileSync(join(folder, 'failed'), '')
    this.#bash.stdin.write('source "$HOME/block.sh" < /dev/null > "$HOME/output" 2>&1; echo\n')
    const signal = AbortSignal.timeout(blockMsMax)
    const hasEnded = await once(this.#bash.stdout, 'data', { signal }).then(Boolean, () => false)
    const [output, failed] = ['output', 'failed'].map(name => readFileSync(join(folder, name), 'utf8'))
    if (hasEnded && failed === '') return output!
    throw new Error(`${hasEnded ? `failed: ${failed!}` : 'no end of '}in:\n${text}\n${output!.slice(-3_000)}`)
  }
}
