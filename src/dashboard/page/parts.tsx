/** The components that all panels share. */
import { schemeObservable10 } from 'd3-scale-chromatic'
import { createContext, type ComponentChildren } from 'preact'
import { useContext } from 'preact/hooks'
import type { Action, KeyLabel, Overview, PlaygroundState, RangeLabel } from '../api.js'
import { labelText, printable, rangeText } from '../format.js'
import type { Route } from './route.js'

export interface Subject {
  readonly subject: 'region' | 'store' | 'scheduler'
  readonly name: string | number
}

export interface Page {
  readonly overview: Overview
  readonly playground: PlaygroundState | null
  readonly isDark: boolean
  readonly route: Route
  /** The period that charts show, in seconds. */
  readonly seconds: number
  readonly explain: (subject: Subject | undefined) => void
  readonly act: (action: Action) => Promise<void>
}

export const PageContext = createContext<Page | undefined>(undefined)
export const usePage = (): Page => useContext(PageContext)!

/** The stores' colours. Red is near the end, because on this page it signals a problem. */
const palette = [0, 3, 1, 6, 5, 4, 7, 8, 2, 9].map(at => schemeObservable10[at]!)
export const colourAt = (index: number): string => palette[index % palette.length] ?? 'transparent'
export const colourOf = ({ stores }: Overview, storeId: number): string =>
  colourAt(stores.findIndex(one => one.storeId === storeId))

export const clockText = (ms: number): string => new Date(ms).toTimeString().substring(0, 8)

/** Whether it is the second click of a double click, which would hit whatever the first has put under the pointer. */
export const isRepeated = (event: MouseEvent): boolean => event.detail > 1

interface PanelProps {
  readonly id: string
  readonly title: string
  /** The help text: what the panel shows, and what to do about it. */
  readonly help: string
  readonly width?: 'third' | 'half' | 'wide'
  /** Whether the title links to the panel's URL. */
  readonly isLinked?: boolean
  readonly tools?: ComponentChildren
  readonly children: ComponentChildren
}

export const Panel = ({ id, title, help, width, isLinked = true, tools, children }: PanelProps) => (
  <section id={id} tabIndex={-1} class={`panel ${width ?? ''}`} aria-labelledby={`${id}-title`}>
    <header>
      <h2 id={`${id}-title`}>{isLinked ? <a href={usePage().route.href(id)}>{title}</a> : title}</h2>
      <details class="help">
        <summary aria-label={`About: ${title}`}>?</summary>
        <p>{help}</p>
      </details>
      <div class="tools">{tools}</div>
    </header>
    {children}
  </section>
)

interface TableProps {
  readonly label: string
  /** The column headings. A leading `#` marks a column of numbers. */
  readonly head: readonly string[]
  readonly rows: readonly (readonly ComponentChildren[])[]
  readonly empty: string
}

export function Table({ label, head, rows, empty }: TableProps) {
  if (rows.length === 0) return <p class="empty">{empty}</p>
  const nameOf = (at: number): string => head[at]!.replace('#', '')
  const classOf = (at: number): string => (head[at]!.startsWith('#') ? 'number' : '')
  return (
    <div class="scroll" tabIndex={0} role="group" aria-label={label}>
      <table>
        <thead>
          <tr>
            {head.map((_, at) => (
              <th scope="col" class={classOf(at)}>
                {nameOf(at)}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map(cells => (
            <tr>
              {cells.map((cell, at) => (
                <td class={cell === '–' ? `${classOf(at)} unknown` : classOf(at)} data-label={nameOf(at)}>
                  {cell}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  )
}

interface ChoiceProps<T> {
  readonly label: string
  readonly options: readonly (readonly [T, string])[]
  readonly value: T
  readonly onChange: (value: T) => void
}

export function Choice<T>({ label, options, value, onChange }: ChoiceProps<T>) {
  return (
    <div class="choice" role="group" aria-label={label}>
      {options.map(([one, text]) => (
        <button aria-pressed={one === value} onClick={() => onChange(one)}>
          {text}
        </button>
      ))}
    </div>
  )
}

export const Swatch = ({ colour }: { readonly colour: string }) => <i class="swatch" style={{ background: colour }} />

/** A link. A store's name leads to its page. A region's or scheduler's name, or a given `text`, opens PD's explanation. */
export function Link({ subject, name, text }: Subject & { readonly text?: string }) {
  const { explain, overview, route } = usePage()
  if (subject === 'store' && text === undefined) {
    const href = route.href(`store/${name}`, { explain: undefined })
    return (
      <a class="link" href={href}>
        <Swatch colour={colourOf(overview, Number(name))} />
        store {name}
      </a>
    )
  }
  const label = text ?? (subject === 'scheduler' ? name : `${subject} ${name}`)
  return (
    <button class="link" onClick={() => explain({ subject, name })}>
      {label}
    </button>
  )
}

export const HostLink = ({ name, text = name }: { readonly name: string; readonly text?: string }) => (
  <a class="link" href={usePage().route.href(`host/${name}`, { explain: undefined })}>
    {printable(text)}
  </a>
)

interface FigureProps {
  readonly name: string
  readonly value: string | number
  readonly note: string
  readonly tone?: string | false
}

export const Figure = ({ name, value, note, tone }: FigureProps) => (
  <div class={tone || ''}>
    <dt>{name}</dt>
    <dd>
      <b>{value}</b> <span class="muted">{note}</span>
    </dd>
  </div>
)

const tones = {
  good: ['up', 'done', 'leader', 'available'],
  plain: ['voter', 'running', 'follower'],
  bad: ['no answer', 'disconnected', 'down', 'disk full', 'disk hangs', 'unavailable', 'missing', 'cut off'],
}
export const toneOf = (word: string): string =>
  Object.entries(tones).find(([, words]) => words.includes(word))?.[0] ?? 'warn'
export const Badge = ({ word }: { readonly word: string }) => <span class={`badge ${toneOf(word)}`}>{word}</span>

/** A bar that is drawn beside its number. */
export const Bar = ({ share, colour }: { readonly share: number; readonly colour?: string }) => (
  <span class="bar">
    <i style={{ width: `${100 * Math.min(1, share || 0)}%`, background: colour }} />
  </span>
)

export function Keys({ of }: { readonly of: KeyLabel | RangeLabel }) {
  const text = 'hex' in of ? labelText(of) : rangeText(of)
  return <code title={text}>{text}</code>
}

/** A key, or the start of a range, as a link to its search. The link has the engine key, because a label may be cut short. */
export function KeyLink({ of }: { readonly of: KeyLabel | RangeLabel }) {
  const { hex } = 'hex' in of ? of : of.start
  return (
    <a
      class="link"
      href={usePage().route.href('search', { kind: 'engine', key: hex, keyspace: undefined, explain: undefined })}
    >
      <Keys of={of} />
    </a>
  )
}
