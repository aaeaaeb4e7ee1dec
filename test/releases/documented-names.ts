/** documented-names.txt: the lines of the previous release's surface that its user docs show. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { recordedFolder } from './releases.js'

export const documentedNamesPath = join(recordedFolder, 'documented-names.txt')

export const documentedNames = (): string[] => readFileSync(documentedNamesPath, 'utf8').split('\n').filter(Boolean)

/** Left out of the recording: they are present only while an operator runs, a request was slow, a peer lags, and so on. */
export const transient: readonly RegExp[] = [
  /^(route|http) pd (GET )?\S+\/(operators\/REGION|stores\/progress|schedulers\/diagnostic\S+)( |$)/,
  /^http pd \S+\/(operators|operators\/records|trend|hotspot\/regions\/\w+|regions\/range-holes) .*(\[\]|\*)/,
  /^http pd \S+\/regions\/check\/empty-region /,
  /^http pd \S+ \$\.operator[.:]/,
  /^json ctl (slow|hot|lock|operator (show|history)|placement check|store progress|explain .*) \$.*\[\]/,
  /^json ctl status \$\.(health\.)?(problems|notes|warnings)\[\]/,
  /(down_peers|pending_peers)\[\]/,
  /^json ctl region split .*\.(heard|leader|leaderStore)[.:]/,
  /^json sim .* \$\.(faults|logged)\./,
  /^metric \w+ karst_(request_errors|txn_errors|slow_requests|pd_store_progress|pd_condition\b)/,
  /\.stats\.conditions\b/,
  /^json backup create .* \$\.warnings\[\]/,
  /^json ctl gc \$\.ageMs/,
]

/** The name that a user would search for: the line's last flag, key, field, member, path, method, metric, label or value. */
function nameOf(line: string): string {
  const [kind] = line.split(' ')
  const bare = line.replace(kind === 'wire' ? /:\S+$/ : /: \w+$| VALUE$| argument .*| \$$/, '')
  const isPath = kind === 'type' || kind === 'json' || kind === 'http'
  return bare
    .split(isPath ? /\(\d*\)|\.\*|[ .[\]']/ : /[ ={}]/)
    .filter(Boolean)
    .at(-1)!
}

/**
 * @param missing  recorded lines that are no longer true
 * @param changelog  the code spans of this version's section
 * @returns those whose name no span has. A line is also explained by one that it continues, such as a field by its object.
 */
export function unexplained(missing: readonly string[], changelog: readonly string[]): string[] {
  const words = changelog.flatMap(span => span.split(/[^\w./-]+/))
  const spellings = new Set(words.flatMap(word => [word, `karst_${word}`, `/${word}`, word.split('.').at(-1)!]))
  const named = missing.filter(line => spellings.has(nameOf(line))).map(line => line.replace(/: \w+$| VALUE$/, ''))
  const continues = (line: string, start: string): boolean =>
    line.startsWith(start) && /^($|[ .:=([{]|_(bucket|sum|count)\{)/.test(line.substring(start.length))
  return missing.filter(line => !named.some(start => continues(line, start)))
}
