// The YAML editor: CodeMirror in the place of a form's text area. `make editor` bundles it into assets/editor.js.

import { defaultKeymap, history, historyKeymap, indentWithTab } from '@codemirror/commands';
import { yaml } from '@codemirror/lang-yaml';
import { HighlightStyle, bracketMatching, indentOnInput, syntaxHighlighting } from '@codemirror/language';
import { setDiagnostics } from '@codemirror/lint';
import { search, searchKeymap } from '@codemirror/search';
import { StateField } from '@codemirror/state';
import { Decoration, EditorView, WidgetType, drawSelection, highlightActiveLineGutter, keymap, lineNumbers } from '@codemirror/view';
import { tags } from '@lezer/highlight';

// The colours are those of portal.css, so they follow the theme.
const theme = EditorView.theme({
  '&': { height: '100%', color: 'var(--text)', backgroundColor: 'var(--panel)' },
  '&.cm-focused': { outline: 'none' },
  '.cm-scroller': { font: '12.5px/20px var(--mono)' },
  '.cm-gutters': { color: 'var(--muted)', backgroundColor: 'var(--back)', borderColor: 'var(--line)' },
  '.cm-lineNumbers .cm-gutterElement': { padding: '0 8px 0 12px' },
  '.cm-activeLineGutter': { color: 'var(--text)', backgroundColor: 'var(--select)' },
  '.cm-cursor': { borderLeftColor: 'var(--text)' },
  '.cm-selectionBackground, &.cm-focused > .cm-scroller > .cm-selectionLayer .cm-selectionBackground': { background: 'var(--load-0)' },
  '.cm-panels, .cm-tooltip': { color: 'var(--text)', backgroundColor: 'var(--back)', borderColor: 'var(--line)' },
  '.cm-textfield, .cm-button': { color: 'var(--text)', background: 'var(--panel)', border: '1px solid var(--edge)' },
  // CodeMirror's own mark is an image in a data: address, which the content security policy forbids.
  '.cm-lintRange-error': { backgroundImage: 'none', textDecoration: 'underline wavy var(--err)', textUnderlineOffset: '3px' },
  '.problem': { padding: '2px 10px', color: 'var(--err)', background: 'var(--err-back)', whiteSpace: 'pre-wrap', fontFamily: 'system-ui, sans-serif', contain: 'inline-size' },
});

const colours = HighlightStyle.define([
  { tag: tags.propertyName, color: 'var(--accent)' },
  { tag: tags.string, color: 'var(--string)' },
  { tag: [tags.comment, tags.meta], color: 'var(--muted)' },
]);

/** A message of the server below the line that it is about. */
class Problem extends WidgetType {
  constructor(message) {
    super();
    this.message = message;
  }

  toDOM() {
    return Object.assign(document.createElement('div'), { className: 'problem', textContent: this.message });
  }
}

/** Shows the messages until their lines are edited. */
function problems(marks) {
  return StateField.define({
    create: (state) => Decoration.set(
      marks.map(({ line, message }) => Decoration.widget({ widget: new Problem(message), block: true, side: 1 }).range(lineAt(state, line).to)),
      true,
    ),
    update(shown, { changes, startState }) {
      const filter = (at) => !changes.touchesRange(startState.doc.lineAt(at).from, at);
      return shown.update({ filter }).map(changes);
    },
    provide: (field) => EditorView.decorations.from(field),
  });
}

const lineAt = (state, number) => state.doc.line(Math.max(1, Math.min(number, state.doc.lines)));

/** Puts the editor into `host`. The text area stays in the form, hidden, and always has the editor's text. */
export function start(host) {
  const area = document.getElementById('text');
  const notices = [...document.querySelectorAll('.notice[data-line]')];
  const marks = notices.map((notice) => ({ line: Number(notice.dataset.line), message: notice.dataset.message }));
  // In a shadow root the styles are constructed style sheets. In the document they would be inline, and forbidden.
  const root = host.attachShadow({ mode: 'open' });
  host.hidden = false;
  const view = new EditorView({
    root,
    parent: root,
    doc: area.value,
    extensions: [
      [lineNumbers(), highlightActiveLineGutter(), drawSelection(), history(), indentOnInput(), bracketMatching()],
      [yaml(), syntaxHighlighting(colours), theme, search({ top: true }), problems(marks)],
      keymap.of([{ key: 'Mod-Enter', run: () => (area.form.requestSubmit(), true) }, ...defaultKeymap, ...historyKeymap, ...searchKeymap, indentWithTab]),
      EditorView.contentAttributes.of({ 'aria-label': 'YAML', tabindex: '0' }),
      EditorView.updateListener.of((update) => update.docChanged && (area.value = update.state.doc.toString())),
    ],
  });
  if (document.activeElement === area) view.focus();
  area.hidden = true;
  const place = (number) => {
    const line = lineAt(view.state, number);
    return { from: line.to - line.text.trimStart().length, to: line.to };
  };
  const show = (number) => {
    const anchor = place(number).from;
    view.dispatch({ selection: { anchor }, effects: EditorView.scrollIntoView(anchor, { y: 'nearest', yMargin: 80 }) });
    view.focus();
  };
  view.dispatch(setDiagnostics(view.state, marks.map(({ line, message }) => ({ ...place(line), message, severity: 'error' }))));
  notices.forEach((notice, at) => notice.addEventListener('click', () => show(marks[at].line)));
  if (marks.length) show(marks[0].line);
}
