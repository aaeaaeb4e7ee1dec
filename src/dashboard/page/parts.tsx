/** What all panels are made of. */
import { schemeObservable10 } from 'd3-scale-chromatic'
import { createContext } from 'preact'
import type { ComponentChildren } from 'preact'
import { useContext } from 'preact/hooks'
import type { Action, KeyLabel, Overview, PlaygroundState, RangeLabel } from '../api.js'
import { labelText, rangeText } from '../format.js'

export interface Subject { readonly subject: 'region' | 'store' | 'scheduler'; readonly name: string | number }

export interface Page {
  readonly overview: Overview
  readonly playground: PlaygroundState | null
  readonly isDark: boolean
  /** How far charts look back. */
  readonly seconds: number
  readonly explain: (subject: Subject | undefined) => void
  readonly act: (action: Action) => Promise<void>
}

export const PageContext = createContext<Page | undefined>(undefined)
export const usePage = (): Page => useContext(PageContext)!

/** Red comes late: on this page it means trouble. */
const palette = [0, 3, 1, 6, 5, 4, 7, 8, 2, 9].map(at => schemeObservable10[at]!)
export const colourAt = (index: number): string => palette[index % palette.length] ?? 'transparent'
export const colourOf = ({ stores }: Overview, storeId: number): string => colourAt(stores.findIndex(one => one.storeId === storeId))

export const clockText = (ms: number): string => new Date(ms).toTimeString().substring(0, 8)

interface PanelProps {
  readonly id: string
  readonly title: string
  /** What it shows and what to do about it, one click away. */
  readonly help: string
  readonly width?: 'third' | 'half' | 'wide'
  readonly tools?: ComponentChildren
  readonly children: ComponentChildren
}

export const Panel = ({ id, title, help, width, tools, children }: PanelProps) => (
  <section id={id} class={`panel ${width ?? ''}`} aria-labelledby={`${id}-title`}>
    <header>
      <h2 id={`${id}-title`}>{title}</h2>
      <details class="help"><summary aria-label={`About: ${title}`}>?</summary><p>{help}</p></details>
      <div class="tools">{tools}</div>
    </header>
    {children}
  </section>
)

interface TableProps {
  readonly label: string
  /** `#` in front: a column of numbers. */
  readonly head: readonly string[]
  readonly rows: readonly (readonly ComponentChildren[])[]
  readonly empty: string
}

export function Table({ label, head, rows, empty }: TableProps) {
  if (rows.length === 0) return <p class="empty">{empty}</p>
  const classOf = (at: number): string => head[at]!.startsWith('#') ? 'number' : ''
  return (
    <div class="scroll" tabIndex={0} role="group" aria-label={label}>
      <table>
        <thead><tr>{head.map((name, at) => <th scope="col" class={classOf(at)}>{name.replace('#', '')}</th>)}</tr></thead>
        <tbody>{rows.map(cells => <tr>{cells.map((cell, at) => <td class={classOf(at)}>{cell}</td>)}</tr>)}</tbody>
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
      {options.map(([one, text]) => <button aria-pressed={one === value} onClick={() => onChange(one)}>{text}</button>)}
    </div>
  )
}

export const Swatch = ({ colour }: { readonly colour: string }) => <i class="swatch" style={{ background: colour }} />

/** The name of a region, store or scheduler, which opens PD's explanation of it. */
export function Link({ subject, name }: Subject) {
  const { explain, overview } = usePage()
  return (
    <button class="link" onClick={() => explain({ subject, name })}>
      {subject === 'store' && <Swatch colour={colourOf(overview, Number(name))} />}
      {subject === 'scheduler' ? name : `${subject} ${name}`}
    </button>
  )
}

const tones = { good: ['up', 'done', 'leader'], bad: ['no answer', 'disconnected', 'down', 'disk full'], plain: ['voter', 'running'] }
export const toneOf = (word: string): string => Object.entries(tones).find(([, words]) => words.includes(word))?.[0] ?? 'warn'
export const Badge = ({ word }: { readonly word: string }) => <span class={`badge ${toneOf(word)}`}>{word}</span>

/** Beside the figure that it draws. */
export const Bar = ({ share, colour }: { readonly share: number; readonly colour?: string }) =>
  <span class="bar"><i style={{ width: `${100 * Math.min(1, share || 0)}%`, background: colour }} /></span>

export function Keys({ of }: { readonly of: KeyLabel | RangeLabel }) {
  const text = 'hex' in of ? labelText(of) : rangeText(of)
  return <code title={text}>{text}</code>
}
