import { useLayoutEffect, useRef } from 'preact/hooks'
import { agoText, printable } from '../format.js'
import { useApi } from './data.js'
import { isRepeated, Keys, usePage, type Subject } from './parts.js'
import { RegionState } from './search.js'
import { ActionButton } from './topology.js'

const List = ({ texts }: { readonly texts: readonly string[] }) => (
  <ul>
    {texts.map(text => (
      <li>{printable(text)}</li>
    ))}
  </ul>
)

/** A store's explanation examines all its regions, so it is refreshed less often than the page. */
const storeRefreshMs = 30_000

/** Shows the output of `karst ctl explain`. */
export function Explanation({ subject, name }: Subject) {
  const { explain, playground, overview } = usePage()
  const version =
    subject === 'store'
      ? [
          Math.floor(overview.atMs / storeRefreshMs),
          overview.stores.find(one => String(one.storeId) === name)?.condition,
        ]
      : overview.atMs
  const { value: last, failure } = useApi('explain', { subject, name }, version)
  const value = failure === undefined ? last : undefined
  const dialog = useRef<HTMLDialogElement>(null)
  useLayoutEffect(() => {
    const opener = document.activeElement as HTMLElement | null
    dialog.current!.showModal()
    // Back removes the dialog without closing it, and the browser then does not return the focus.
    return () => {
      queueMicrotask(() => opener?.focus({ preventScroll: true }))
    }
  }, [])
  const close = (): void => {
    dialog.current!.close()
  }
  return (
    <dialog
      ref={dialog}
      aria-labelledby="explained"
      onClose={() => explain(undefined)}
      onClick={event => event.target === dialog.current && !isRepeated(event) && close()}
    >
      <article>
        <header>
          <h2 id="explained">
            {subject} {printable(String(name))}
          </h2>
          <button onClick={close}>Close</button>
        </header>
        {failure && <p>{failure.text}</p>}
        {value?.range && (
          <p>
            <Keys of={value.range} />
          </p>
        )}
        {value?.range && <RegionState search={{ kind: 'region', key: name }} />}
        {value?.range && playground && (
          <div class="actions" onClick={event => isRepeated(event) || close()}>
            <ActionButton action="split" id={Number(name)} text="Split here" />
            <ActionButton action="scatter" id={Number(name)} text="Scatter here" />
          </div>
        )}
        {value && (
          <>
            <List texts={value.facts} />
            {value.obstacles.length > 0 && (
              <>
                <h3>Why it cannot be drained</h3>
                <List texts={value.obstacles} />
              </>
            )}
            {value.decisions.length > 0 && <h3>Decisions</h3>}
            {value.decisions.map(({ scheduler, msAgo, text, rejected }) => (
              <div class="decision">
                <p class="muted">
                  {scheduler}, {agoText(msAgo)}
                </p>
                <p>{printable(text)}</p>
                <List
                  texts={rejected.map(
                    ({ regionId, reason }) => `rejected${regionId === 0 ? '' : ` region ${regionId}`}: ${reason}`,
                  )}
                />
              </div>
            ))}
          </>
        )}
      </article>
    </dialog>
  )
}
