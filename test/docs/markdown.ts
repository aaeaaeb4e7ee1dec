/** The repository's Markdown pages, split into code and prose. */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

export const root = fileURLToPath(new URL('../../../', import.meta.url))

export const read = (path: string): string => readFileSync(join(root, path), 'utf8')

/** The folders that .gitignore lists, and git's own. The tests also run in a copy without git history. */
const ignoredFolders = [
  '.git',
  ...read('.gitignore')
    .split('\n')
    .filter(line => line.endsWith('/'))
    .map(line => line.slice(0, -1)),
]

export const isIgnored = (path: string): boolean => ignoredFolders.some(folder => `/${path}/`.includes(`/${folder}/`))

export function markdownPages(folder = ''): string[] {
  return readdirSync(join(root, folder), { withFileTypes: true }).flatMap(entry => {
    const path = join(folder, entry.name)
    if (entry.isDirectory()) return isIgnored(path) ? [] : markdownPages(path)
    return path.endsWith('.md') ? [path] : []
  })
}

const fence = /^ *```(\w*).*\n([^]*?)^ *```$/gm
const codeSpan = /(`+)((?:[^\n]|\n(?!\n))+?)\1/g

export const codeBlocks = (text: string, language: string): string[] =>
  [...text.matchAll(fence)].filter(match => match[1] === language).map(match => match[2] ?? '')

export const codeSpans = (text: string): string[] =>
  [...text.replace(fence, '').matchAll(codeSpan)].map(match => match[2] ?? '')

export const prose = (text: string): string => text.replace(fence, '').replace(codeSpan, '…')

/** The anchors that GitHub gives the headings. */
export function anchors(text: string): Set<string> {
  const found = new Set<string>()
  for (const [, heading = ''] of text.replace(fence, '').matchAll(/^#+ (.*)$/gm)) {
    const slug = heading
      .replace(/\]\([^)]*\)/g, '')
      .toLowerCase()
      .replace(/[^\p{L}\p{N}_ -]/gu, '')
      .replaceAll(' ', '-')
    let anchor = slug
    for (let repeat = 1; found.has(anchor); repeat++) anchor = `${slug}-${repeat}`
    found.add(anchor)
  }
  return found
}

export const exists = (path: string): boolean => existsSync(join(root, path))

export const markdownTable = (head: readonly string[], rows: readonly (readonly (string | number)[])[]): string =>
  [head, head.map(() => '---'), ...rows].map(cells => `| ${cells.join(' | ')} |`).join('\n')
